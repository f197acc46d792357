"""examples/learning improves its default model. The first run downloads the model."""

import json
import os
import statistics
from pathlib import Path

import pytest
from support import manual

pytestmark = [pytest.mark.timeout(900), pytest.mark.usefixtures("binary")]

STEPS = 24


def test_the_reward_of_the_pretrained_model_rises(tmp_path):
    cache = os.environ.get("HF_HOME") or str(Path.home() / ".cache" / "huggingface")
    flags = ["--steps", str(STEPS), "--port", "0", "--folder", "run"]
    output = manual.run_script(
        manual.ROOT / "examples/learning/main.py", tmp_path, *flags, variables={"HF_HOME": cache}
    )
    rewards = [step["reward"] for step in json.loads((tmp_path / "run" / "history.json").read_text())]
    assert statistics.mean(rewards[-8:]) > statistics.mean(rewards[:4]) + 0.1
    assert f'"version":{STEPS + 1}' in output.replace(" ", "")
