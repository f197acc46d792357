"""The commands of the guide to the autoscaler work on one machine."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from support import manual

PAGE = manual.ROOT / "docs" / "deploy" / "autoscaling.md"
AUTOSCALE = "mobula autoscale --config autoscaler.yaml"
TIMEOUT_S = 120

pytestmark = [pytest.mark.long(ci=True), pytest.mark.timeout(360)]


@pytest.fixture
def env(binary: str) -> Iterator[dict[str, str]]:
    """Gives the commands their own default node. Afterwards it stops that node, and those of the autoscaler."""
    # The paths of sockets must be shorter than those below pytest's tmp_path.
    with tempfile.TemporaryDirectory() as home:
        variables = {
            **os.environ,
            **dict.fromkeys(("HOME", "TMPDIR", "XDG_RUNTIME_DIR", "XDG_STATE_HOME"), home),
            "PATH": os.pathsep.join([os.path.dirname(binary), os.path.dirname(sys.executable), os.environ["PATH"]]),
        }
        yield variables
        for node in sorted(Path(home).glob("mobula*"), reverse=True):
            command = [binary, "down", "--force", "--address", str(node)]
            subprocess.run(command, env=variables, capture_output=True, timeout=TIMEOUT_S, check=False)


def run(command: str, directory: Path, env: dict[str, str]) -> str:
    """Runs a command of the page. The head leaves the dashboard's port to other tests."""
    command = command.replace("mobula up", "mobula up --no-dashboard")
    done = subprocess.run(
        command.split(), cwd=directory, env=env, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    assert done.returncode == 0, f"{command}\n{done.stdout}\n{done.stderr}"
    return done.stdout


def test_the_page_can_be_followed(env: dict[str, str], tmp_path: Path) -> None:
    autoscaler = None
    try:
        for block in manual.BLOCK.finditer(PAGE.read_text()):
            if block["mark"] == "file":
                (tmp_path / block["name"]).write_text(block["code"])
            elif block["mark"] == "tested":
                printed = ""
                for command in block["code"].splitlines():
                    if command == AUTOSCALE:
                        autoscaler = subprocess.Popen(command.split(), cwd=tmp_path, env=env)
                        continue
                    if command == f"{AUTOSCALE} --remove-nodes":
                        assert autoscaler is not None
                        autoscaler.terminate()
                        assert autoscaler.wait(TIMEOUT_S) == 0
                    printed += run(command, tmp_path, env)
                assert block["output"] in (None, printed), f"{block['code']}printed\n{printed}"
    finally:
        if autoscaler is not None:
            autoscaler.kill()
            autoscaler.wait()
    assert autoscaler is not None, "the page starts no autoscaler"
