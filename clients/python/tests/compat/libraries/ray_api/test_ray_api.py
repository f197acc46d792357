"""Every public name, keyword and setting of an installed Ray is implemented, accepted as a hint, or refused with
advice.
"""

import json
import subprocess

import pytest
from libraries.ray_api import read_ray_api
from libraries.ray_api.compare_ray_api import CREATED_BY_THE_LIBRARY, compare
from support.environments import python_with_ray

pytestmark = pytest.mark.timeout(900)


@pytest.mark.parametrize(("release", "flags"), [("2.60", []), ("2.61", ["--integrations"])], ids=["2.60", "2.61"])
def test_no_name_of_ray_is_left_out(release, flags, tmp_path):
    file = tmp_path / "api.json"
    subprocess.run([python_with_ray(release), read_ray_api.__file__, file, *flags], check=True)
    api = json.loads(file.read_text())
    assert all(api.values())
    problems = [problem for library in CREATED_BY_THE_LIBRARY for problem in compare(api, library).problems]
    assert not problems, "\n".join(problems)
