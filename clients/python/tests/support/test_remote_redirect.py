"""The harness of `make remote-test` fails instead of waiting forever."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

import pytest
from remote import redirect

from mobula._program.node import StartError


@pytest.fixture
def silent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """A program that prints nothing and keeps running."""
    monkeypatch.setattr(redirect, "WAIT_S", 0.01)
    program = tmp_path / "silent"
    program.write_text("#!/bin/sh\nexec sleep 600\n")
    program.chmod(0o755)
    return str(program)


def test_a_node_that_never_gets_ready_is_an_error(silent: str) -> None:
    with pytest.raises(StartError, match="not ready"):
        redirect.start_node(silent, {})


def test_a_proxy_that_never_answers_is_an_error(silent: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(redirect.NETWORK, silent)
    with pytest.raises(TimeoutError, match="did not answer"), ExitStack() as stack:
        redirect._through_proxy("127.0.0.1:0", stack)
