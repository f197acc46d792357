"""Helps tests to wait for the death of an actor or a process."""

from __future__ import annotations

import os
from collections.abc import Callable

from support.eventually import eventually


def call_until_it_raises(call: Callable[[], object]) -> None:
    """Repeats a call that may succeed for a while, as calls of an actor do until the actor has been killed."""

    def never() -> bool:
        try:
            call()
        except TimeoutError as error:  # A timeout of get is also a RayError, which the caller would accept.
            raise AssertionError("the call hangs") from error
        return False

    eventually(never)


def alive(pid: int) -> bool:
    """Says whether a process runs."""
    try:
        with open(f"{os.getenv('MOBULA_TEST_PROC', '/proc')}/{pid}/stat") as stat:
            return stat.read().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False
