"""Fixtures for the tests of the packages in dist/."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

# A new user's machine has these programs, and neither Go nor a C compiler.
PROGRAMS = ("bash", "sh", "env", "mkdir", "tar", "gzip", "sha256sum", "uname", "node", "npm")
TIMEOUT_S = 600


@dataclass(frozen=True, slots=True)
class Machine:
    """An empty directory outside the checkout, and an environment that knows nothing of Mobula."""

    directory: Path
    env: dict[str, str]

    def sh(self, script: str) -> str:
        """Runs a script in the directory, and returns its standard output. The script must succeed."""
        command = ["bash", "-euo", "pipefail", "-c", script]
        done = subprocess.run(
            command, cwd=self.directory, env=self.env, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
        )
        assert done.returncode == 0, f"{script}\nexit status {done.returncode}\n{done.stdout}\n{done.stderr}"
        return done.stdout


@pytest.fixture
def machine() -> Iterator[Machine]:
    with tempfile.TemporaryDirectory() as temporary:  # The paths of sockets must be shorter than those below tmp_path.
        home = Path(temporary)
        for name in ("bin", "app"):
            (home / name).mkdir()
        (home / "bin/python3").symlink_to(Path(sys.executable).resolve())
        for name in PROGRAMS:
            (home / "bin" / name).symlink_to(shutil.which(name) or pytest.fail(f"{name} is not on PATH"))
        # HOME stays, because it has the settings with which pip and npm fetch the dependencies.
        env = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("MOBULA_", "RAY_", "PYTHON", "GO", "VIRTUAL_ENV"))
        }
        env |= {"PATH": str(home / "bin"), "XDG_STATE_HOME": str(home / "state"), "PIP_DISABLE_PIP_VERSION_CHECK": "1"}
        env |= {"npm_config_audit": "false", "npm_config_fund": "false", "npm_config_update_notifier": "false"}
        yield Machine(home / "app", env)
