"""Submitted projects that list Ray and not Mobula. A wheel that cannot be imported stands for Ray."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.nodes import Node, environment, nodes
from support.submissions import client_of, output_of
from support.tutorial import follow
from support.wheels import wheel

import mobula

ROOT = Path(__file__).resolve().parents[4]
PROJECT = """
[project]
name = "shop"
version = "1"
requires-python = ">=3.11"
dependencies = ["ray", "locked"]

[build-system]
requires = ["uv_build"]
build-backend = "uv_build"
"""
REPORT = """
import ray
def found():
    import locked, shop
    return shop.EDITION, locked.__file__
print("found", *ray.get(ray.remote(resources={"far": 1})(found).remote()))
"""


@pytest.fixture(scope="module")
def variables(binary: str, tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    index = tmp_path_factory.mktemp("index")
    wheel(index, "ray", "2.61.0", "raise ImportError('the locked Ray was imported')")
    wheel(index, "locked", "1.0", "V = 1")
    wheel(index, "humanize", "4.0", "def naturalsize(size): return f'{size / 1e6} MB'")
    (settings := index / "uv.toml").write_text(f"no-index = true\nfind-links = ['{index}']\n")
    places = [os.path.dirname(sys.executable), os.path.dirname(binary), str(ROOT / ".bin"), os.environ["PATH"]]
    return environment(
        PATH=os.pathsep.join(places),
        UV_CONFIG_FILE=str(settings),
        UV_CACHE_DIR=str(tmp_path_factory.mktemp("uv")),
        MOBULA_CACHE_DIR=str(tmp_path_factory.mktemp("cache")),
    )


@pytest.fixture(scope="module")
def head(binary: str, variables: dict[str, str]) -> Iterator[Node]:
    with nodes(binary, on_disk=True) as group:
        head = group.start("head", "up", "--listen", "127.0.0.1", env=variables)
        group.start("member", *head.join_arguments(), "--resource", "far=1", env=variables)
        yield head


@pytest.fixture
def project(tmp_path: Path, variables: dict[str, str]) -> Path:
    (tmp_path / "src/shop").mkdir(parents=True)
    (tmp_path / "src/shop/__init__.py").write_text("EDITION = 'first'")
    (tmp_path / "pyproject.toml").write_text(PROJECT)
    (tmp_path / "main.py").write_text(REPORT)
    subprocess.run(["uv", "lock", "--quiet"], cwd=tmp_path, env=variables, check=True)
    return tmp_path


def submit(head: Node, directory: Path, command: str, **fields: object) -> str:
    return output_of(client_of(head), command, runtime_env={"working_dir": str(directory), **fields})


@pytest.mark.long(ci=True)
def test_the_guide_takes_projects_of_uv_and_pip_to_a_cluster(tmp_path: Path, variables: dict[str, str]) -> None:
    sections = (ROOT / "docs/clusters/jobs.md").read_text().split("\n## ")
    text = "\n".join(section for section in sections if "/test_projects.py -->" in section)
    index = os.path.dirname(variables["UV_CONFIG_FILE"])
    follow(text, tmp_path, {**variables, "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": index}, 240)


@pytest.mark.long(ci=True)
def test_an_edit_of_the_source_keeps_the_installed_dependencies(head: Node, project: Path) -> None:
    *_, edition, first = submit(head, project, "uv run --locked main.py").split()
    assert edition == "first"
    (project / "src/shop/__init__.py").write_text("EDITION = 'second'")
    assert submit(head, project, "uv run --locked main.py").split()[-2:] == ["second", first]


@pytest.mark.long
def test_a_detached_actor_keeps_its_packages_after_the_submission(head: Node, project: Path) -> None:
    (project / "main.py").write_text("""
import ray
@ray.remote(name="kept", namespace="shop", lifetime="detached", num_cpus=0)
class Kept:
    def find(self, name): return __import__(name).__file__
ray.get(Kept.remote().find.remote("os"))
""")
    submit(head, project, "uv run main.py")
    mobula.shutdown()
    with mobula.init(str(head.directory)):
        kept = mobula.get_actor("kept", "shop")
        assert all("/.submissions/" not in mobula.get(kept.find.remote(name)) for name in ("locked", "shop"))
        mobula.kill(kept)


@pytest.mark.long
def test_py_executable_may_be_uv_run_without_an_interpreter(head: Node, project: Path) -> None:
    assert "found first" in submit(head, project, "python main.py", py_executable="uv run")


@pytest.mark.long
def test_an_environment_that_the_command_creates_keeps_its_own_modules(head: Node, tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text("import os; os.environ['CUSTOMIZED'] = 'yes'")
    (tmp_path / "main.py").write_text("""
import os, mobula
task = mobula.remote(resources={"far": 1}, runtime_env={"env_vars": {"PYTHONPATH": "/elsewhere"}})(lambda: 42)
print("got", os.environ["CUSTOMIZED"], mobula.get(task.remote()))
""")
    own = "echo 'OWN = 1' >$(echo e/lib/*/site-packages)/cloudpickle.py; e/bin/python -c 'from cloudpickle import OWN'"
    command = f"python -m venv --without-pip e && PYTHONPATH=$PYTHONPATH:. e/bin/python main.py && {own}"
    assert "got yes 42" in submit(head, tmp_path, command)


@pytest.mark.long(ci=True)
@pytest.mark.parametrize("command", ["uv run --locked main.py", "python other.py"])
def test_a_command_may_replace_pythonpath(head: Node, project: Path, command: str) -> None:
    (project / "lib").mkdir()
    (project / "lib/sitecustomize.py").write_text("import os; os.environ['CUSTOMIZED'] = 'yes'")
    (project / "other.py").write_text("import ray; print('found', ray.get(ray.put('first')))")
    for name in ("main.py", "other.py"):
        (project / name).write_text("import os; assert os.environ['CUSTOMIZED']\n" + (project / name).read_text())
    assert "found first" in submit(head, project, f"PYTHONPATH=lib {command}")


def test_a_command_that_sets_pythonpath_keeps_its_own_ray_and_finds_its_python(head: Node, tmp_path: Path) -> None:
    (tmp_path / "src").mkdir()
    (tmp_path / "src/ray.py").write_text("print('the project has its own ray')")
    assert "its own ray" in submit(head, tmp_path, "PYTHONPATH=src python -c 'import ray'")
    assert os.path.dirname(sys.executable) in submit(head, tmp_path, "export PYTHONPATH=src; which python")


def test_a_task_with_its_own_pythonpath_has_ray_in_its_subprocesses(head: Node, tmp_path: Path) -> None:
    (tmp_path / "main.py").write_text("""
import subprocess, sys, ray
@ray.remote(runtime_env={"env_vars": {"PYTHONPATH": "/elsewhere"}})
def ask():
    return subprocess.check_output([sys.executable, "-c", "import ray; print(ray.__name__)"], text=True)
print("got", ray.get(ask.remote()))
""")
    assert "got mobula.ray" in submit(head, tmp_path, "python main.py")


@pytest.mark.long(ci=True)
def test_a_new_environment_has_its_own_pip_and_its_own_google_packages(head: Node, tmp_path: Path) -> None:
    (tmp_path / "vendor/google/maps").mkdir(parents=True)
    (tmp_path / "vendor/google/maps/__init__.py").write_text("print('maps imported')")
    (tmp_path / "main.py").write_text("import sys, google.protobuf; sys.path.append('vendor'); import google.maps")
    command = "python -m venv e && e/bin/python main.py && ! e/bin/pip show ray && ! e/bin/python -m pip show ray"
    assert "maps imported" in submit(head, tmp_path, command)


@pytest.mark.long
def test_a_project_may_lock_older_dependencies_than_mobula_installs(head: Node, tmp_path: Path) -> None:
    (tmp_path / "main.py").write_text("""
import ray
@ray.remote(resources={"far": 1})
def versions():
    import cloudpickle, google.protobuf
    return cloudpickle.__version__, google.protobuf.__version__
print("got", *ray.get(versions.remote()))
""")
    # Earlier versions of cloudpickle cannot pickle any function on Python 3.14.
    cloudpickle = "2.2.1" if sys.version_info < (3, 14) else "3.1.1"
    install = f"uv pip install --no-config --python e cloudpickle=={cloudpickle} protobuf==3.20.3"
    command = f"python -m venv --without-pip e && unset UV_CONFIG_FILE && {install} && e/bin/python main.py"
    assert f"got {cloudpickle} 3.20.3" in submit(head, tmp_path, command)


@pytest.mark.long(ci=True)
@pytest.mark.skipif(not shutil.which("python3.11"), reason="it needs python3.11")
def test_a_project_may_have_an_older_python_than_its_node(head: Node, tmp_path: Path) -> None:
    (tmp_path / "main.py").write_text("""
import sys, ray
@ray.remote(resources={"far": 1})
def describe(items):
    return sys.version_info.minor, len(items)
print("got", *set(ray.get([describe.remote(ray.put([i, None])) for i in range(3000)])))
""")
    command = "python3.11 -m venv --without-pip e && e/bin/python main.py"
    assert "got (11, 2)" in submit(head, tmp_path, command)


SETTINGS = """
import os, ray
def settings():
    return [os.environ.get(name) for name in ("STAGE", "PASSWORD", "UNRELATED")]
task = ray.remote(resources={"far": 1})(settings)
print("same", ray.get(task.remote()) == [*settings()[:2], None], settings()[0])
print("own", ray.get(task.options(runtime_env={"env_vars": {"STAGE": "test"}}).remote())[0])
print(ray.get_runtime_context().runtime_env)
"""


@pytest.mark.long(ci=True)
@pytest.mark.parametrize(
    "command",
    [
        "uv run --env-file a.env --env-file=b.env main.py",
        "UV_ENV_FILE='a.env b.env' uv run --no-project --python python main.py",
    ],
)
def test_tasks_get_the_variables_of_env_files_and_listings_do_not(head: Node, project: Path, command: str) -> None:
    (project / "a.env").write_text("STAGE=production\n")
    (project / "b.env").write_text("export PASSWORD='hunter2 ${STAGE}\nUNRELATED=1'\n")
    (project / "main.py").write_text(SETTINGS)
    said = submit(head, project, f"UNRELATED=1 {command}")
    assert "same True production" in said and "own test" in said
    listings = [head.must("list", kind, "--json") for kind in ("jobs", "tasks", "workers")]
    assert "hunter2" not in "".join([said, *listings, repr(client_of(head).list_jobs())])


@pytest.mark.long
def test_options_of_uv_that_other_nodes_do_not_follow_give_warnings(
    head: Node, project: Path, variables: dict[str, str], tmp_path_factory: pytest.TempPathFactory
) -> None:
    other = wheel(tmp_path_factory.mktemp("other"), "locked", "2.0", "V = 2")
    options = f"--no-sync --config-file {variables['UV_CONFIG_FILE']} --env-file /dev/null"
    said = submit(head, project, f"uv sync && uv pip install --python .venv {other} && uv run {options} main.py")
    assert "other versions than uv.lock, such as locked 2.0." in said
    assert "without the option --config-file" in said and "variables of the env file /dev/null" in said
    assert "Warning" not in submit(head, project, "uv run --isolated --trusted-host example.invalid main.py")


@pytest.mark.long(ci=True)
@pytest.mark.skipif(not (ROOT / ".bin/pixi").exists(), reason="pixi is missing: make .bin/pixi.built installs it")
@pytest.mark.parametrize("command", ["pixi run start", "pixi run {python} main.py"])
def test_a_pixi_project_may_replace_pythonpath(head: Node, tmp_path: Path, command: str) -> None:
    python = os.path.realpath(sys.executable)  # It stands for the project's own, which is no virtual environment.
    (tmp_path / "pixi.toml").write_text(f"""
activation.env.PYTHONPATH = "$PIXI_PROJECT_ROOT/src"
tasks.start = "{python} main.py"

[workspace]
channels = []
platforms = ["linux-64", "linux-aarch64", "osx-arm64"]
""")
    (tmp_path / "src").mkdir()
    (tmp_path / "src/shop.py").touch()
    (tmp_path / "main.py").write_text("""
import os, subprocess, sys, ray
def found():
    program = "import ray, shop; print(ray.__name__, end='')"
    return subprocess.check_output([sys.executable, "-c", program], text=True), os.environ["PYTHONUSERBASE"]
print("got", *found(), *ray.get(ray.remote(resources={"far": 1})(found).remote()))
""")
    fields = {"py_executable": f"pixi run {python}", "env_vars": {"PYTHONUSERBASE": "/base"}}
    assert "got mobula.ray /base mobula.ray /base" in submit(head, tmp_path, command.format(python=python), **fields)
