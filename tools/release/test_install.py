"""Installs this machine's packages from dist/ as docs/start/install-release.md says, without Go.

It then follows the other start pages with them.
"""

from __future__ import annotations

import os
import platform as host
import re
import shlex
import shutil
import signal
import socket
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from conftest import TIMEOUT_S, Machine
from source import ROOT, build_version, read_version
from tutorial import follow

DIST = ROOT / "dist"
VERSION = read_version(ROOT)
GUIDE = "docs/start/install-release.md"
FIRST_PROGRAM = "docs/start/first-program.md"
SERVE = "docs/start/serve-a-model.md"
# The guide's commands are for amd64.
NAMES = {"x86_64": {}, "aarch64": {"x86_64": "aarch64", "amd64": "arm64", "x64": "arm64"}}[host.machine()]


def section(page: str, heading: str) -> str:
    """Returns the text between a heading and the next subheading."""
    text = (ROOT / page).read_text(encoding="utf-8")
    found = re.search(rf"^#+ {re.escape(heading)}$(.*?)(?=^##+ |\Z)", text, re.MULTILINE | re.DOTALL)
    assert found, f"{page} has no heading {heading}"
    return found[1]


def blocks(page: str, heading: str, language: str) -> list[str]:
    """Returns the blocks in a language below a heading."""
    found = re.findall(rf"^```{language}\n(.*?)^```$", section(page, heading), re.MULTILINE | re.DOTALL)
    assert found, f"{page} has no block of {language} below the heading {heading}"
    return found


def block(page: str, heading: str, language: str) -> str:
    """Returns the first block in a language below a heading."""
    return blocks(page, heading, language)[0]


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
    (machine.directory / "main.js").write_text(block(FIRST_PROGRAM, "TypeScript", "js"))
    # A Python program would otherwise join a node that the user has started.
    machine.env.update(dict.fromkeys(("XDG_RUNTIME_DIR", "TMPDIR"), str(machine.directory.parent)))
    assert machine.sh("type -P go cc gcc mobula || true") == ""


def test_the_checksums_can_be_verified(machine: Machine) -> None:
    assert machine.sh(commands("Get the files")).count("\n") == len(list(DIST.iterdir())) - 1


def test_the_wheel_runs_the_first_program(machine: Machine) -> None:
    assert f"mobula {build_version(ROOT)} " in machine.sh(commands("Python"))
    assert machine.sh("venv/bin/python square.py") == "[0, 1, 4, 9]\n"
    assert (
        machine.sh("venv/bin/python -c 'from mobula._wire import hot; print(hot.make_refs.__module__)'")
        == "mobula._fast\n"
    )
    machine.sh(". venv/bin/activate\n" + commands("Ray's names"))
    assert machine.sh("venv/bin/python square_ray.py") == "[0, 1, 4, 9]\n"
    assert "start" in machine.sh("venv/bin/ray --help")


@pytest.fixture
def terminal(machine: Machine) -> Machine:
    """The machine after the guide's commands for Python, with the virtual environment still activated."""
    for name in ("tail", "curl"):
        Path(machine.env["PATH"], name).symlink_to(shutil.which(name) or pytest.fail(f"{name} is not on PATH"))
    path = machine.sh(commands("Python") + 'echo "$PATH"').splitlines()[-1]
    return Machine(machine.directory, machine.env | {"PATH": path})


def test_the_wheel_runs_the_python_tutorials(terminal: Machine) -> None:
    pages = [
        (ROOT / "docs/start" / name).read_text(encoding="utf-8") for name in ("ray-program.md", "first-cluster.md")
    ]
    for text in [section(FIRST_PROGRAM, "Python"), *pages]:
        follow(text, terminal.directory, terminal.env, TIMEOUT_S)


def test_the_wheel_serves_the_model(terminal: Machine) -> None:
    """A free port replaces the page's port, which another program may have."""
    terminal.sh(commands("Extras"))
    follow(section(SERVE, "Write a deployment"), terminal.directory, terminal.env, TIMEOUT_S)
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = str(probe.getsockname()[1])
    start, request = (script.replace("8000", port) for script in blocks(SERVE, "Serve it over HTTP", "sh"))
    with subprocess.Popen(
        shlex.split(start),
        cwd=terminal.directory,
        env=terminal.env,
        stdout=subprocess.PIPE,
        text=True,
        # A test in the background inherits an ignored Ctrl-C.
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
    ) as server:
        watchdog = threading.Timer(TIMEOUT_S, server.kill)
        watchdog.start()
        try:
            for line in server.stdout or ():
                print(line, end="")
                if f"http://127.0.0.1:{port}" in line:
                    break
            assert terminal.sh(request) + "\n" == block(SERVE, "Serve it over HTTP", "text")
            server.send_signal(signal.SIGINT)
            print(server.communicate()[0])
            assert server.returncode == 0
        finally:
            watchdog.cancel()
            server.kill()


def test_the_wheel_without_the_extension_runs_the_first_program(machine: Machine) -> None:
    """The wheel for musl has nothing that needs musl. It differs from the wheels for macOS only in its executable."""
    tag = f"musllinux_1_1_{host.machine()}"
    machine.sh(
        f"python3 -m venv venv; venv/bin/pip install --target site --platform {tag} --no-deps mobula-*-{tag}.whl"
    )
    machine.sh("venv/bin/pip install cloudpickle protobuf")
    assert machine.sh('PYTHONPATH="$PWD/site" venv/bin/python square.py') == "[0, 1, 4, 9]\n"


def test_the_source_distribution_runs_the_first_program_with_a_finished_executable(machine: Machine) -> None:
    executable = machine.sh(commands("The executables") + "type -P mobula").splitlines()[-1]
    machine.sh(
        f"python3 -m venv venv; MOBULA_BUILD_BINARY={shlex.quote(executable)} venv/bin/pip install --no-cache-dir "
        f"mobula-{VERSION}.tar.gz"
    )
    assert machine.sh("venv/bin/python square.py") == "[0, 1, 4, 9]\n"


def test_the_npm_packages_run_the_first_program(machine: Machine) -> None:
    text = section(FIRST_PROGRAM, "TypeScript").replace(
        block(FIRST_PROGRAM, "TypeScript", "sh"), commands("TypeScript")
    )
    follow(text, machine.directory, machine.env, TIMEOUT_S)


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
    assert printed.startswith(f"mobula {build_version(ROOT)} ")
    path = Path(printed.splitlines()[-1])
    yield path
    machine.sh(f'{path} down --force --address "$PWD/node" || true')


def test_the_node_of_the_archive_runs_the_first_programs(machine: Machine, executable: Path) -> None:
    machine.sh(commands("Python") + commands("TypeScript"))
    assert "mobula-gen writes typed stubs" in machine.sh(f"{executable}-gen -help 2>&1")
    machine.sh(f'{executable} up --detach --dir "$PWD/node" --cpus 2 --dashboard-port 0')
    assert (
        machine.sh('export MOBULA_ADDRESS="$PWD/node"; venv/bin/python square.py; node main.js') == "[0, 1, 4, 9]\n25\n"
    )
    assert machine.sh(f'{executable} list jobs --address "$PWD/node"').count("\n") == 3


def test_the_node_of_the_archive_runs_the_first_go_program(machine: Machine, executable: Path) -> None:
    """A release has no Go package, so this program is built with the user's Go and a clone, as the page says."""
    folder = machine.directory / "projects"
    folder.mkdir()
    (folder / "mobula").symlink_to(ROOT)
    machine.sh(f'{executable} up --detach --dir "$PWD/node" --cpus 2 --dashboard-port 0')
    env = machine.env | {name: value for name, value in os.environ.items() if name == "PATH" or name.startswith("GO")}
    follow(section(FIRST_PROGRAM, "Go"), folder, env | {"MOBULA_ADDRESS": str(machine.directory / "node")}, TIMEOUT_S)
    assert machine.sh(f'{executable} list jobs --address "$PWD/node"').count("\n") == 2
