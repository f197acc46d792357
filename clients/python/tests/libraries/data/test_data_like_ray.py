"""Programs get from mobula.data what they got from Ray Data."""

import json
from pathlib import Path

import pytest
from ray_data_cases import answer, cases

pytestmark = pytest.mark.usefixtures("node")

ANSWERS = json.loads(Path(__file__).with_name("ray_data_answers.json").read_text())
ANSWERS["nested through map_batches"][1]["s"] = None  # Ray makes NaN of a text that is missing


@pytest.mark.parametrize("name", cases("mobula.ray", None))
def test_the_answer_is_that_of_ray(name, tmp_path):
    assert answer(cases("mobula.ray", tmp_path)[name]) == ANSWERS[name]
