"""Programs find a node of ``mobula up`` by the address of its cluster, and its workers have its environment."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from unittest import mock

import pytest
from support.nodes import nodes

import mobula

pytestmark = pytest.mark.needs("local driver")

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
    with (
        nodes(binary) as group,
        mock.patch.dict(os.environ, XDG_STATE_HOME=str(group.directory), TMPDIR=str(group.directory)),
    ):
        node = group.start("node", "up", "--listen", "127.0.0.1", "--resource", "mark=1", *flags, env=NODE_ENV)
        try:
            yield node.join_arguments()[1]
        finally:
            mobula.shutdown()
        node.down()


def seen_by_a_task() -> dict[str, str]:
    names = list(NODE_ENV)
    return mobula.get(
        mobula.remote(lambda: {name: os.environ[name] for name in names if name in os.environ}).remote(), timeout=60
    )


def test_init_finds_the_node_by_host_and_port_or_auto(binary: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with standing(binary) as address:
        for given, variable in [
            (address, ""),
            (address.replace("127.0.0.1", "localhost"), ""),
            ("auto", ""),
            (None, address),
            (None, "auto"),
        ]:
            monkeypatch.setenv("RAY_ADDRESS", variable)
            with mobula.init(given):
                assert mobula.cluster_resources()["mark"] == 1
        with pytest.raises(
            ConnectionError,
            match=rf"(?s)no Mobula node runs at 127.0.0.1:1: .*mobula join 127.0.0.1:1.*cluster at {address}",
        ):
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
