"""The switch and the way back work in every order with a real Ray, under pip and under uv.

The usual tools follow the switch.
"""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
from installed.environments import ROOT, run

from .environment import Environment, Wheels, build_project

# It is neither the newest release nor the one that Mobula reports without Ray.
VERSION = "2.57.0"
RAY = f"ray=={VERSION}"
PROGRAM = """
import importlib.metadata, ray

describe = lambda: f"{__import__('ray').__name__} {ray.__version__} {importlib.metadata.version('ray')}"
ray.init(num_cpus=1, include_dashboard=False)
assert ray.get(ray.remote(describe).remote()) == describe()
print("RESULT", describe())
"""
ON_MOBULA, ON_RAY = (f"RESULT {name} {VERSION} {VERSION}" for name in ("mobula.ray", "ray"))

pytestmark = pytest.mark.timeout(900)


@pytest.fixture(scope="module")
def dependencies(tmp_path_factory):
    """An environment with the dependencies of Ray's Serve. This release needs jinja2 without declaring it."""
    made = Environment(tmp_path_factory.mktemp("installers") / "venv")
    made.uv("install", f"ray[serve]=={VERSION}", "jinja2")
    yield made
    shutil.rmtree(made.home)


@pytest.fixture
def environment(dependencies, wheels):
    """That environment with Mobula, but with neither Ray nor mobula-ray."""
    dependencies.uv("uninstall", "ray", "mobula-ray")
    dependencies.uv("install", wheels.mobula)
    assert not (dependencies.home / "bin/ray").exists()
    return dependencies


@pytest.fixture(params=["pip", "uv"])
def installer(request, environment):
    return getattr(environment, request.param)


def assert_on_mobula(environment: Environment, version: str) -> None:
    environment.pip("check")
    output = environment.bash("exec 2>&1; python program.py; ray --version; serve --help", PROGRAM)
    assert (
        f"RESULT mobula.ray {version} {version}" in output
        and f"ray, version {version}" in output
        and "mobula ray serve" in output
    )
    assert (
        output.count("Running on Mobula")
        == output.count(f"libraries of Ray {VERSION}" if version == VERSION else "its own libraries")
        == 2
    )


def assert_commands_are_rays(environment: Environment, setup: str) -> None:
    output = environment.bash(f"{setup} >/dev/null; exec 2>&1; ray --version; serve --help")
    assert f"ray, version {VERSION}" in output and "Usage: serve" in output and "Mobula" not in output


@pytest.mark.parametrize("order", ["before", "after", "together"])
def test_switch_and_way_back(environment, installer, wheels, order):
    for step in {
        "before": [[RAY], [wheels.switch]],
        "after": [[wheels.switch], [RAY]],
        "together": [[wheels.switch, RAY]],
    }[order]:
        installer("install", *step)
    assert_on_mobula(environment, VERSION)
    assert_commands_are_rays(environment, "export MOBULA_RAY=0")
    assert RAY in installer("freeze").split()

    installer("uninstall", "mobula-ray")
    installer("check")
    assert_commands_are_rays(environment, "python -m mobula.ray --restore-commands")
    installer("uninstall", "mobula")
    assert ON_RAY in environment.bash("python program.py", PROGRAM)


def test_ray_is_never_installed_or_is_removed(environment, installer, wheels):
    installer("install", wheels.switch)
    assert_on_mobula(environment, "2.60.0")
    assert "ray" not in [package["name"] for package in json.loads(installer("list", "--format=json"))]
    installer("install", RAY)
    installer("uninstall", "ray")
    environment.bash("python -m mobula.ray --restore-commands")
    assert_on_mobula(environment, "2.60.0")
    installer("uninstall", "mobula-ray")
    assert not (environment.home / "bin/ray").exists()
    assert "No module named 'ray'" in environment.bash("! python -c 'import ray' 2>&1")


@pytest.mark.parametrize("with_ray", [False, True])
def test_upgrade(environment, installer, wheels, binary, tmp_path, with_ray):
    run(
        "bash",
        "-c",
        'git archive 70f1692 LICENSE cmd/mobula/main.go clients/python clients/python-ray | tar -xC "$0"',
        tmp_path,
        cwd=ROOT,
    )
    # Only the files of the earlier packages matter, so nothing is compiled.
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MOBULA_BUILD_BINARY", binary)
        patch.setenv("MOBULA_PURE_PYTHON", "1")
        earlier = [build_project(tmp_path / "clients" / name, tmp_path / name) for name in ("python", "python-ray")]
    installer("install", "--force-reinstall", "--no-deps", *earlier)
    if with_ray:
        environment.uv("install", RAY)
        assert "both Ray" in environment.bash("! python -c 'import ray' 2>&1")
    installer("install", "--force-reinstall", "--no-deps", *wheels)
    assert_on_mobula(environment, VERSION if with_ray else "2.60.0")


def test_pytest_jupyter_and_the_variable(environment, wheels):
    environment.uv("install", RAY, wheels.switch, "pytest", "ipykernel")
    assert ON_MOBULA in environment.bash("echo 'def test_nothing(): pass' >>program.py; pytest -s program.py", PROGRAM)
    assert ON_MOBULA in environment.bash("jupyter run program.py", PROGRAM)
    assert ON_RAY in environment.bash("MOBULA_RAY=0 python program.py", PROGRAM)


def test_uv_project(wheels: Wheels, tmp_path: Path) -> None:
    environment = Environment(tmp_path / ".venv")
    (tmp_path / "pyproject.toml").write_text(
        f'[project]\nname = "app"\nversion = "1"\nrequires-python = ">=3.11"\ndependencies = ["{RAY}"]\n'
    )
    (tmp_path / "program.py").write_text(PROGRAM)
    prefix = f"cd {tmp_path}; UV_CACHE_DIR={run('uv', 'cache', 'dir', cwd=tmp_path).strip()} uv run"
    run("uv", "add", *wheels, cwd=tmp_path)
    assert ON_MOBULA in environment.bash(f"{prefix} program.py")
    run("uv", "remove", "mobula-ray", "mobula", cwd=tmp_path)
    run("uv", "sync", "--reinstall-package", "ray", cwd=tmp_path)
    assert "Mobula" not in environment.bash(f"{prefix} ray --version 2>&1")
