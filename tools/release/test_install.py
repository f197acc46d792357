"""Installs this machine's packages from dist/ as docs/start/install-release.md says, without Go, and runs the first programs of the manual."""

from __future__ import annotations

import platform as host
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
from conftest import Machine
from source import ROOT, read_version

DIST = ROOT / "dist"
VERSION = read_version(ROOT)
GUIDE = "docs/start/install-release.md"
# The guide's commands are for amd64.
NAMES = {"x86_64": {}, "aarch64": {"x86_64": "aarch64", "amd64": "arm64", "x64": "arm64"}}[host.machine()]


def block(page: str, heading: str, language: str) -> str:
    """Returns the first block in a language below a heading."""
    text = (ROOT / page).read_text(encoding="utf-8")
    found = re.search(rf"^#+ {re.escape(heading)}$.*?^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    assert found, f"{page} has no block of {language} below the heading {heading}"
    return found[1]


def commands(heading: str) -> str:
    """Returns the guide's commands for this machine."""
    return re.sub(r"x86_64|amd64|x64", lambda name: NAMES.get(name[0], name[0]), block(GUIDE, heading, "sh"))


@pytest.fixture(autouse=True)
def programs(machine: Machine) -> None:
    """Gives the machine the release, and the first programs."""
    for file in DIST.iterdir():
        (machine.directory / file.name).symlink_to(file)
    python = block("README.md", "Mobula", "python")
    (machine.directory / "square.py").write_text(python)
    (machine.directory / "square_ray.py").write_text(python.replace("mobula", "ray"))
    (machine.directory / "main.js").write_text(block("docs/start/first-program.md", "TypeScript", "js"))
    assert machine.sh("type -P go cc gcc mobula || true") == ""


def test_the_checksums_can_be_verified(machine: Machine) -> None:
    assert machine.sh(commands("Get the files")).count("\n") == len(list(DIST.iterdir())) - 1


def test_the_wheel_runs_the_first_program(machine: Machine) -> None:
    assert f"mobula v{VERSION} " in machine.sh(commands("Python"))
    assert machine.sh("venv/bin/python square.py") == "[0, 1, 4, 9]\n"
    assert machine.sh("venv/bin/python -c 'from mobula._wire import hot; print(hot.make_refs.__module__)'") == "mobula._fast\n"
    machine.sh(". venv/bin/activate\n" + commands("Ray's names"))
    assert machine.sh("venv/bin/python square_ray.py") == "[0, 1, 4, 9]\n"
    assert "start" in machine.sh("venv/bin/ray --help")


def test_the_wheel_without_the_extension_runs_the_first_program(machine: Machine) -> None:
    """The wheel for musl has nothing that needs musl. It differs from the wheels for macOS only in its executable."""
    tag = f"musllinux_1_1_{host.machine()}"
    machine.sh(f"python3 -m venv venv; venv/bin/pip install --target site --platform {tag} --no-deps mobula-*-{tag}.whl")
    machine.sh("venv/bin/pip install cloudpickle protobuf")
    assert machine.sh('PYTHONPATH="$PWD/site" venv/bin/python square.py') == "[0, 1, 4, 9]\n"


def test_the_source_distribution_runs_the_first_program_with_a_finished_executable(machine: Machine) -> None:
    executable = machine.sh(commands("The executables") + "type -P mobula").splitlines()[-1]
    machine.sh(f"python3 -m venv venv; MOBULA_BUILD_BINARY={shlex.quote(executable)} venv/bin/pip install --no-cache-dir mobula-{VERSION}.tar.gz")
    assert machine.sh("venv/bin/python square.py") == "[0, 1, 4, 9]\n"


def test_the_npm_packages_run_the_first_program(machine: Machine) -> None:
    machine.sh(commands("TypeScript"))
    assert machine.sh("node main.js") == "25\n"


def test_a_node_can_install_the_npm_project_of_a_mac(machine: Machine) -> None:
    """A node runs `npm ci` in a copy of a remote driver's project, whose executable is for another platform."""
    on_a_mac = block(GUIDE, "TypeScript", "sh").replace("linux-x64", "darwin-arm64")
    machine.sh("export npm_config_os=darwin npm_config_cpu=arm64\n" + on_a_mac)
    executable = machine.directory / "node_modules/mobula-darwin-arm64"
    assert executable.exists()
    machine.sh("npm ci")
    assert (machine.directory / "node_modules/mobula").exists() and not executable.exists()


@pytest.fixture
def executable(machine: Machine) -> Iterator[Path]:
    """The archive's mobula. The node in the directory `node` is stopped afterwards."""
    printed = machine.sh(commands("The executables") + "type -P mobula")
    assert printed.startswith(f"mobula v{VERSION} ")
    path = Path(printed.splitlines()[-1])
    yield path
    machine.sh(f'{path} down --force --address "$PWD/node" || true')


def test_the_node_of_the_archive_runs_the_first_programs(machine: Machine, executable: Path) -> None:
    machine.sh(commands("Python") + commands("TypeScript"))
    assert "mobula-gen writes typed stubs" in machine.sh(f"{executable}-gen -help 2>&1")
    machine.sh(f'{executable} up --detach --dir "$PWD/node" --cpus 2 --dashboard-port 0')
    assert machine.sh('export MOBULA_ADDRESS="$PWD/node"; venv/bin/python square.py; node main.js') == "[0, 1, 4, 9]\n25\n"
    assert machine.sh(f'{executable} list jobs --address "$PWD/node"').count("\n") == 3
