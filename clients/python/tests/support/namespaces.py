"""Runs shell scripts in two network namespaces of their own, from which no packet can reach another network."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile

import pytest

_NETWORK = """
mount -t tmpfs none /run
ip netns add far
far() { nsenter --net=/run/netns/far "$@"; }
ip link add decoy type veth peer name decoy netns far
ip link add wire type veth peer name wire netns far
ip addr add 10.66.0.1/24 dev decoy; ip addr add 10.77.0.1/24 dev wire
far ip addr add 10.66.0.2/24 dev decoy; far ip addr add 10.77.0.2/24 dev wire
for link in lo decoy wire; do ip link set $link up; far ip link set $link up; done
"""


def run_in_namespaces(script: str, program: str, binary: str) -> str:
    """Runs a script and returns what it prints. Skips the test if the system allows no namespaces.

    The script starts in the near namespace, and ``far COMMAND`` runs a command in the other. The interfaces ``decoy``
    (10.66.0.0/24) and ``wire`` (10.77.0.0/24) connect them, with .1 near and .2 far.
    ``$MOBULA`` is the binary, ``$PYTHON $DIR/program.py`` runs ``program``, and ``$DIR`` is a temporary directory.
    Every process is killed when the script exits.
    """
    unshare = [
        "unshare",
        "--map-root-user",
        "--net",
        "--mount",
        "--pid",
        "--kill-child",
        "--mount-proc",
        "bash",
        "-euc",
    ]
    try:
        subprocess.run([*unshare, _NETWORK], capture_output=True, check=True)
    except (OSError, subprocess.CalledProcessError) as e:
        pytest.skip(f"network namespaces are not available: {e}")
    with tempfile.TemporaryDirectory() as directory:  # pytest's own directories are too long for the paths of sockets.
        with open(f"{directory}/program.py", "w", encoding="utf-8") as file:
            file.write(program)
        env = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        env |= {
            "MOBULA": binary,
            "PYTHON": sys.executable,
            "DIR": directory,
            "TMPDIR": directory,
            "XDG_RUNTIME_DIR": directory,
        }
        done = subprocess.run([*unshare, _NETWORK + script], env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
