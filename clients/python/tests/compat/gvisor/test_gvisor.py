"""Mobula works in a gVisor sandbox, whose /proc and system calls differ from those of Linux.

The tests need root, and runsc on PATH.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.timeout(900),
    pytest.mark.skipif(not shutil.which("runsc"), reason="runsc is not on PATH"),
]


@pytest.mark.usefixtures("binary")
@pytest.mark.parametrize(
    "program", sorted(Path(__file__).with_name("programs").glob("*.py")), ids=lambda path: path.stem
)
def test_program_runs_in_the_sandbox(program: Path) -> None:
    with tempfile.TemporaryDirectory() as state:
        command = ["runsc", f"--root={state}", "--network=none", "--ignore-cgroups", "do", sys.executable, str(program)]
        variables = {name: value for name, value in os.environ.items() if name != "MOBULA_PRELOAD"}
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=800, env=variables
        )
    assert (done.returncode, done.stdout.splitlines()[-1:]) == (0, ["ok"]), done.stdout + done.stderr
