"""Programs find a node of ``mobula up`` by the address of its cluster, and its workers have its environment."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from unittest import mock

import pytest

import mobula

NODE_ENV = {
    "AWS_REGION": "of the node",
    "HF_TOKEN": "of the node",
    "CUDA_HOME": "/cuda",
    "MOBULA_JOIN_TOKEN": "secret",
    "NODE_OPTIONS": "--no-warnings",
}


@contextlib.contextmanager
def standing(binary: str, *flags: str) -> Iterator[str]:
    """Runs the only node of a user, and yields its host:port."""
    with tempfile.TemporaryDirectory() as home, mock.patch.dict(os.environ, XDG_STATE_HOME=home, TMPDIR=home):
        directory = os.path.join(home, "node")
        up = [binary, "up", "--detach", "--dir", directory, "--listen", "127.0.0.1", "--cpus", "1", "--resource", "mark=1", *flags]
        banner = subprocess.run(up, env=os.environ | NODE_ENV, check=True, capture_output=True, text=True).stdout
        try:
            yield re.findall(r"mobula join (\S+)", banner)[0]
        finally:
            mobula.shutdown()
            subprocess.run([binary, "down", "--address", directory], check=True, capture_output=True)


def seen_by_a_task() -> dict[str, str]:
    names = list(NODE_ENV)
    return mobula.get(mobula.remote(lambda: {name: os.environ[name] for name in names if name in os.environ}).remote(), timeout=60)


def test_init_finds_the_node_by_host_and_port_or_auto(binary: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with standing(binary) as address:
        for given, variable in [(address, ""), (address.replace("127.0.0.1", "localhost"), ""), ("auto", ""), (None, address), (None, "auto")]:
            monkeypatch.setenv("RAY_ADDRESS", variable)
            with mobula.init(given):
                assert mobula.cluster_resources()["mark"] == 1
        with pytest.raises(ConnectionError, match=rf"(?s)no Mobula node runs at 127.0.0.1:1: .*mobula join 127.0.0.1:1.*cluster at {address}"):
            mobula.init("127.0.0.1:1")
        with pytest.raises(ConnectionError, match="http://"):
            mobula.init(f"http://{address}")


def test_workers_inherit_the_environment_of_their_node_and_the_job_wins(binary: str) -> None:
    with standing(binary) as address:
        mobula.init(address, runtime_env={"env_vars": {"HF_TOKEN": "of the job"}})
        assert seen_by_a_task() == {"AWS_REGION": "of the node", "HF_TOKEN": "of the job", "CUDA_HOME": "/cuda"}


def test_a_flag_limits_what_workers_inherit(binary: str) -> None:
    with standing(binary, "--minimal-worker-env") as address:
        mobula.init(address)
        assert seen_by_a_task() == {"CUDA_HOME": "/cuda"}
