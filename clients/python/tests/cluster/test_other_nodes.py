"""Workers do not depend on the driver's interpreter or directories.

tests/hosts has the cases that need separate disks.
"""

import site
import subprocess
import sys
import venv
from pathlib import Path

import pytest
from support.eventually import SECONDS, eventually
from support.nodes import environment, nodes

from mobula._runtime_env import conda

START = """
import mobula, os, shutil, sys
def far(function):
    return mobula.get(mobula.remote(resources={"far": 1})(function).remote())
"""


@pytest.fixture(scope="module")
def head(binary):
    with nodes(binary) as group:
        head = group.start("head", "up", "--listen", "127.0.0.1")
        group.start("member", *head.join_arguments(), "--resource", "far=1")
        yield head


def run(head, program, cwd, python=sys.executable, **variables):
    env = environment(MOBULA_ADDRESS=str(head.directory), **variables)
    done = subprocess.run(
        [python, "-c", START + program], cwd=cwd, env=env, capture_output=True, text=True, timeout=SECONDS, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


def test_a_node_without_the_drivers_interpreter_uses_its_own(head, tmp_path):
    venv.create(tmp_path / "env", symlinks=True)
    (packages,) = tmp_path.glob("env/lib/*/site-packages")
    (packages / "parent.pth").write_text(f"import site; site.addsitedir({site.getsitepackages()[0]!r})")
    show = f"print(*far(lambda: (sys.prefix, {str(packages)!r} in sys.path, 'VIRTUAL_ENV' in os.environ)))"
    program = f"{show}; mobula.shutdown(); os.remove(sys.executable); {show}"
    said = run(head, program, tmp_path, tmp_path / "env/bin/python", VIRTUAL_ENV=str(tmp_path / "env"))
    assert said == [str(tmp_path / "env"), "True", "True", sys.prefix, "False", "False"]


@pytest.mark.long
@pytest.mark.parametrize("lacking", ["deleted", "that of a node"])
def test_a_job_without_a_directory_gets_a_scratch_directory(head, tmp_path, lacking):
    program = "mobula.init(); os.rmdir(os.getcwd());" if lacking == "deleted" else ""
    program += "print(far(lambda: (open('file', 'w').close(), os.getcwd())[1]), *far(lambda: os.listdir()))"
    scratch, *files = run(head, program, tmp_path if lacking == "deleted" else head.directory)
    assert files == ["file"]
    eventually(lambda: not Path(scratch).exists(), "the removal of the scratch directory")


@pytest.mark.long
def test_another_node_imports_from_its_own_copy(head, tmp_path):
    (tmp_path / "src").mkdir()
    (tmp_path / "src/helper.py").touch()
    show = "print(*far(lambda: [__import__('helper').__file__, os.environ['PYTHONPATH'], *sys.path]))"
    file, *paths = run(
        head, f"mobula.init(runtime_env={{'working_dir': '.'}}); {show}", tmp_path, PYTHONPATH=str(tmp_path / "src")
    )
    assert "/member/runtime/" in file and str(tmp_path) not in str(paths)
    (tmp_path / "src/main.py").write_text(START + show)
    said = head.must("submit", "--working-dir", str(tmp_path), "--", "python", "src/main.py")
    assert "/src/helper.py" in said and ".submissions" not in said


@pytest.mark.parametrize(
    ("given", "want"),
    [
        (["python", "python-dateutil=2.9"], ["python=3.12", "python-dateutil=2.9"]),
        (["python>=3.9", {"pip": ["a"]}], ["python=3.12", "pip", "python>=3.9", {"pip": ["a"]}]),
        (["conda-forge::python=3.13.1"], ["conda-forge::python=3.13.1"]),
    ],
)
def test_a_conda_specification_gets_the_drivers_python(given, want):
    assert conda.complete({"name": "ignored", "dependencies": given}, "3.12") == {"dependencies": want}
