"""A subprocess gets its parent's choice of Mobula, also if it uses another virtual environment that has Ray."""

from __future__ import annotations

import os
import site
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest

import mobula

SWITCH = Path(__file__).resolve().parents[3] / "python-ray" / "src"
PARENT = """
import os, subprocess, sys, ray
def child(program, **variables):
    return subprocess.check_output([python, "-c", program], env=os.environ | variables, text=True).strip()
python = sys.argv[1]
NAME = "import ray; print(ray.__name__)"
"""
JOINS = """
address = ray.init("local", num_cpus=1)["gcs_address"]
print(child(f"import ray; ray.init({address!r}); print(ray.get(ray.remote(lambda: 42).remote()))"))
print(ray.get(ray.remote(child).remote(NAME)))
"""


def create(directory: Path, path: str) -> Path:
    """Creates an environment with one .pth file and with a stub of Ray, and returns its interpreter."""
    venv.create(directory, symlinks=True)
    packages = Path(sysconfig.get_path("purelib", "venv", vars={"base": str(directory)}))
    (packages / "given.pth").write_text(path)
    (packages / "ray").mkdir()
    (packages / "ray/__init__.py").touch()
    (packages / "ray/_version.py").write_text('version = "1.0.0"')
    return directory / "bin/python"


def run_parent(tmp_path: Path, way: str, program: str, *, child_has_mobula: bool = False) -> list[str]:
    own = "\n".join([str(Path(mobula.__file__).parents[1]), *site.getsitepackages()])
    if way == "runner":
        parent = [sys.executable, "-m", "mobula.ray"]
    else:
        parent = [str(create(tmp_path / "parent", f"{own}\n{SWITCH}\n{(SWITCH / 'mobula_ray.pth').read_text()}"))]
    child = create(tmp_path / "child", own if child_has_mobula else "")
    variables = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    command = [*parent, "-c", PARENT + program, str(child)]
    return subprocess.check_output(command, cwd=tmp_path, env=variables, text=True, timeout=120).split()


@pytest.mark.quick_cases("switch")
@pytest.mark.parametrize("way", ["runner", "switch"])
def test_the_children_of_a_driver_and_of_a_task_get_mobula(tmp_path: Path, way: str) -> None:
    assert run_parent(tmp_path, way, JOINS) == ["42", "mobula.ray"]


@pytest.mark.parametrize("child_has_mobula", [False, True])
def test_a_child_follows_the_switch_unless_it_is_told_to_use_ray(tmp_path: Path, child_has_mobula: bool) -> None:
    program = "print(child(NAME), child(NAME, MOBULA_RAY='0'))"
    assert run_parent(tmp_path, "switch", program, child_has_mobula=child_has_mobula) == ["mobula.ray", "ray"]


def test_a_program_and_its_children_see_their_own_pythonpath(tmp_path: Path) -> None:
    (tmp_path / "source").mkdir()
    (tmp_path / "source/own.py").touch()
    program = """
SHOW = "import os, ray; print(os.environ.get('PYTHONPATH'))"
print(os.environ.get("PYTHONPATH"), flush=True)
subprocess.run([sys.executable, "-c", SHOW], check=True)
os.system(f"{python} -c '{NAME}'")
os.environ.setdefault("PYTHONPATH", "source")
subprocess.run([sys.executable, "-c", SHOW], check=True)
subprocess.run([python, "-c", f"import own; {NAME}"], check=True)
print(child(f"import own; {NAME}"))
"""
    assert run_parent(tmp_path, "switch", program) == ["None", "None", "mobula.ray", "source", *["mobula.ray"] * 2]


def test_the_choice_can_be_made_while_a_test_mocks_popen() -> None:
    program = """
from unittest import mock
from mobula.ray import _choice
with mock.patch("subprocess.Popen"):
    _choice.activate()
"""
    variables = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    subprocess.run([sys.executable, "-c", program], env=variables, check=True, timeout=60)
