"""Every public name, keyword and setting of an installed Ray is implemented, accepted as a hint, or refused with
advice.
"""

import json
import subprocess
from pathlib import Path

import pytest
from compare_ray_api import CREATED_BY_THE_LIBRARY, compare
from support.environments import python_with_ray

pytestmark = [pytest.mark.long(heavy=True), pytest.mark.timeout(900)]


@pytest.mark.parametrize(("release", "flags"), [("2.60", []), ("2.61", ["--integrations"])], ids=["2.60", "2.61"])
def test_no_name_of_ray_is_left_out(release, flags, tmp_path):
    file = tmp_path / "api.json"
    subprocess.run([python_with_ray(release), Path(__file__).with_name("read_ray_api.py"), file, *flags], check=True)
    api = json.loads(file.read_text())
    assert all(api.values())
    problems = [problem for library in CREATED_BY_THE_LIBRARY for problem in compare(api, library).problems]
    assert not problems, "\n".join(problems)
