"""The client copes with what macOS does differently."""

from __future__ import annotations

import errno
import os
import resource
import socket
import sys
import weakref
from typing import Any

import pytest

import mobula
from mobula._program import default_node
from mobula._session.process import raise_file_limit
from mobula._session.store import PAGE, WritableSegment
from mobula._wire.conn import Conn
from mobula._wire.frames import frame
from mobula._wire.locks import Lock


def test_a_descriptor_waits_for_room_in_the_socket() -> None:
    failures = [OSError(errno.EMSGSIZE, "Message too long")] * 2

    class Full(socket.socket):
        def sendmsg(self, *args: Any) -> int:
            if failures:
                raise failures.pop()
            return super().sendmsg(*args)

    ours, theirs = socket.socketpair()
    with theirs, Full(fileno=ours.detach()) as full, open(os.devnull) as file:
        conn = Conn(full, Lock())
        conn.append_file(1, b"payload", file.fileno())
        conn.flush()
        data, (fd,), _, _ = socket.recv_fds(theirs, 100, 2)
        os.close(fd)
    assert data == frame(1, b"payload") and not failures


def test_backing_a_file_leaves_the_blocks_of_other_threads_alone() -> None:
    segment = WritableSegment(1, 4 * PAGE, sealed=False)
    segment.memory[:] = b"x" * 4 * PAGE
    segment.back(2 * PAGE - 1, PAGE)
    assert segment.memory == b"x" * PAGE + bytes(PAGE) + b"x" * 2 * PAGE
    assert os.fstat(segment.fd).st_nlink == 0


def test_a_block_is_backed_although_another_thread_has_backed_a_later_block() -> None:
    segment = WritableSegment(1, 4 * PAGE, sealed=False)
    segment.memory[:] = b"x" * 4 * PAGE
    segment.back(2 * PAGE, PAGE)
    segment.back(PAGE, 0)
    assert segment.memory == bytes(2 * PAGE) + b"x" * 2 * PAGE


@pytest.mark.usefixtures("node")
@pytest.mark.needs("local driver")
def test_a_value_that_does_not_fit_releases_its_segment(monkeypatch: pytest.MonkeyPatch) -> None:
    mappings = []
    real = WritableSegment.back

    def back(segment: WritableSegment, end: int, block: int) -> None:
        mappings.append(weakref.ref(segment.mapping))
        with open("/dev/full", "wb") as full:
            os.dup2(full.fileno(), segment.fd, inheritable=False)
        segment.sealed = False
        real(segment, end, block)

    value = bytes(1 << 20)
    with monkeypatch.context() as patch, pytest.raises(mobula.exceptions.ObjectStoreFullError) as kept:
        patch.setattr(WritableSegment, "back", back)
        mobula.put(value)
    assert [mapping() for mapping in mappings] == [None]
    assert "No space left" in str(kept.value)
    assert mobula.get(mobula.put(value)) == value


def test_the_file_limit_rises_if_the_system_allows_less_than_the_hard_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    limits = [256, resource.RLIM_INFINITY]

    def set_limits(_: int, wanted: tuple[int, int]) -> None:
        if wanted[0] > 10240:
            raise ValueError("current limit exceeds maximum limit")
        limits[:] = wanted

    monkeypatch.setattr(resource, "getrlimit", lambda _: limits)
    monkeypatch.setattr(resource, "setrlimit", set_limits)
    raise_file_limit()
    assert limits[0] == 8192


def test_the_default_node_is_in_the_cache_directory_of_macos(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.setenv("HOME", "/Users/me")
    monkeypatch.setenv("XDG_RUNTIME_DIR", "")
    assert default_node.directories()[-1] == "/Users/me/Library/Caches/mobula"
