"""The field ``conda``, with micromamba and packages from conda-forge. CONDA_EXE selects another tool."""

import importlib.util
import json
import os
import shutil
import subprocess
import sys

import pytest
from support.nodes import nodes
from support.wheels import wheel

import mobula
from mobula._runtime_env import supply
from mobula.exceptions import RuntimeEnvSetupError

pytestmark = [
    pytest.mark.timeout(600),
    pytest.mark.skipif(not shutil.which("micromamba"), reason="micromamba is not on PATH"),
]

CHANNELS = ["conda-forge"]


def evaluate(conda, expression):
    return mobula.get(
        mobula.remote(runtime_env={"conda": conda})(
            lambda: eval(expression, {"importlib": importlib, "os": os, "sys": sys})
        ).remote()
    )


@pytest.fixture(scope="module")
def named(tmp_path_factory):
    return tmp_path_factory.mktemp("envs")


@pytest.fixture(scope="module")
def head(binary, named):
    with nodes(binary, on_disk=True) as group:
        head = group.start("head", "up", env={"CONDA_ENVS_DIRS": str(named), "CONDA_CHANNELS": "conda-forge"})
        mobula.shutdown()
        with mobula.init(str(head.directory)):
            yield head


@pytest.mark.usefixtures("head")
def test_an_environment_by_specification_by_path_and_by_name(tmp_path, named):
    local = wheel(tmp_path, "mobula_test_pkg", "1.0", "V = 7")
    spec = {"channels": CHANNELS, "dependencies": ["toolz", {"pip": [str(local)]}]}
    prefix, file, value = evaluate(spec, "sys.prefix, __import__('toolz').__file__, __import__('mobula_test_pkg').V")
    assert file.startswith(prefix) and value == 7
    found, path = evaluate(spec, "str(importlib.util.find_spec('hypothesis')), sys.path")
    assert found == "None", path  # Only the driver has it.

    (named / "shop").symlink_to(prefix)
    (scripts := named / "shop/etc/conda/activate.d").mkdir(parents=True, exist_ok=True)
    (scripts / "shop.sh").write_text("export SHOP=open\n")
    for name in (prefix, "shop"):
        assert evaluate(name, "os.path.realpath(sys.prefix), os.environ['SHOP']") == (prefix, "open")
    with pytest.raises(RuntimeEnvSetupError, match="no environment named 'absent'"):
        evaluate("absent", "1")


def test_another_python_serves_a_submission_but_not_this_driver(head, tmp_path):
    own = sys.version_info.minor
    other = 13 if sys.version_info.minor == 14 else 14
    (file := tmp_path / "environment.yml").write_text(f"channels: {CHANNELS}\ndependencies:\n- python=3.{other}\n")
    with pytest.raises(RuntimeEnvSetupError, match=rf"the driver runs Python 3.{own}, but .* is Python 3.{other}"):
        evaluate(str(file), "1")
    program = (
        "import ray, sys; print('minor', sys.version_info.minor, ray.get(ray.remote(lambda: "
        "sys.version_info.minor).remote()))"
    )
    assert f"minor {other} {other}" in head.must(
        "submit", "--runtime-env-json", json.dumps({"conda": str(file)}), "--", "python", "-c", program
    )


def test_a_free_threaded_python_gets_mobula_and_builds_an_environment(binary, tmp_path):
    create = ["micromamba", "create", "--quiet", "--yes", "--prefix", tmp_path / "base", "--channel", *CHANNELS]
    subprocess.run([*create, "python-freethreading=3.14"], check=True)
    subprocess.run([tmp_path / "base/bin/python", "-m", "venv", "--without-pip", tmp_path / "env"], check=True)
    local = wheel(tmp_path, "mobula_test_pkg", "1.0", "V = 7")
    program = (
        f"import mobula; task = mobula.remote(runtime_env={{'pip': ['{local}']}}); "
        "print(mobula.get(task(lambda: __import__('mobula_test_pkg').V).remote()))"
    )
    variables = {**os.environ, **supply.variables({}), "MOBULA_CACHE_DIR": str(tmp_path / "cache")}
    assert subprocess.check_output([tmp_path / "env/bin/python", "-c", program], env=variables, text=True) == "7\n"
