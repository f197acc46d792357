"""The commands of the page on Serve in production work, and print what the page shows."""

import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from support import manual

PAGE = manual.ROOT / "docs" / "libraries" / "serve-production.md"
SHOWN_URL = "http://127.0.0.1:8000"
URL = re.compile(r"http://127\.0\.0\.1:\d+")
TIMEOUT_S = 120


@pytest.fixture
def env(binary: str) -> Iterator[dict[str, str]]:
    """Gives the commands their own default node, and stops it afterwards."""
    # The paths of sockets must be shorter than those below pytest's tmp_path.
    with tempfile.TemporaryDirectory() as home:
        variables = {
            **os.environ,
            **dict.fromkeys(("HOME", "TMPDIR", "XDG_RUNTIME_DIR", "XDG_STATE_HOME"), home),
            "PATH": os.pathsep.join([os.path.dirname(binary), os.environ["PATH"]]),
            "MOBULA_PYTHON": sys.executable,
            "no_proxy": "127.0.0.1",
        }
        yield variables
        subprocess.run([binary, "down", "--force"], env=variables, capture_output=True, timeout=TIMEOUT_S, check=False)


def on_a_free_port(text: str) -> str:
    """Makes a file or a command listen on loopback only, and on a port that no other test uses."""
    text = text.replace("mobula up", "mobula up --no-dashboard")
    return re.sub(r"(port:? )8000", r"\g<1>0", text).replace("0.0.0.0", "127.0.0.1")


def run_until_ready(command: str, directory: Path, env: dict[str, str]) -> str:
    """Runs a command that stays in the foreground, interrupts it, and returns its first line."""
    arguments = ["bash", "-c", f"exec {command}"]
    with subprocess.Popen(arguments, cwd=directory, env=env, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            line = process.stdout.readline()
        finally:
            process.send_signal(signal.SIGTERM)
        process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 0
    return line


def run(command: str, directory: Path, env: dict[str, str]) -> str:
    if command.startswith("mobula serve run"):
        return run_until_ready(command, directory, env)
    done = subprocess.run(
        ["bash", "-c", command], cwd=directory, env=env, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    assert done.returncode == 0, f"{command}\n{done.stdout}\n{done.stderr}"
    return done.stdout


@pytest.mark.timeout(360)
def test_the_page_can_be_followed(env: dict[str, str], tmp_path: Path) -> None:
    url = ""
    for block in manual.BLOCK.finditer(PAGE.read_text()):
        if block["mark"] == "file":
            (tmp_path / block["name"]).write_text(on_a_free_port(block["code"]))
        elif block["language"] == "sh":
            printed = ""
            for command in block["code"].splitlines():
                output = run(on_a_free_port(command.replace(SHOWN_URL, url)), tmp_path, env)
                if "is ready at" in output:
                    url = URL.findall(output)[0]
                printed += URL.sub(SHOWN_URL, output).removesuffix("\n") + "\n"
            assert block["output"] in (None, printed), f"{block['code']}printed\n{printed}"
    assert url, "the page deploys nothing"
