"""A segment gets huge pages if the kernel has them, and works without them."""

from __future__ import annotations

import ctypes
import errno
import mmap
import os
import resource

import pytest

from mobula._session.store import PAGE, WritableSegment
from mobula._session.store.memory import HAS_HUGE_PAGES, HUGE_PAGE, MADV_COLLAPSE, Mapping, libc, view_of

pytestmark = [
    pytest.mark.skipif(not HAS_HUGE_PAGES, reason="needs Linux with pages of 4 KiB"),
    pytest.mark.needs("memfd"),
]

LENGTH = 32 << 20


def faults() -> int:
    return resource.getrusage(resource.RUSAGE_THREAD).ru_minflt


def fill(segment: WritableSegment, size: int) -> bytes:
    """Fills a segment block by block, and returns the mark that each block starts with."""
    marks = bytes(range(1, 1 + segment.length // size))
    for i, mark in enumerate(marks):
        segment.back((i + 1) * size, i * size)
        segment.memory[i * size] = mark
    return marks


def test_new_memory_is_written_with_few_page_faults() -> None:
    segment = WritableSegment(1, LENGTH)
    size = (1 << 20) + PAGE
    memory, view = view_of(Mapping(segment.fd, LENGTH, mmap.PROT_READ), 0, LENGTH, None)
    assert segment.mapping.address % HUGE_PAGE == view.mapping.address % HUGE_PAGE == 0
    before = faults()
    marks = fill(segment, size)
    if not segment.huge:
        pytest.skip("the kernel has refused huge pages")
    assert faults() - before < LENGTH // PAGE // 2
    assert bytes(memory[::PAGE]).replace(b"\0", b"") == marks


def test_a_process_with_one_small_value_takes_no_huge_page() -> None:
    segment = WritableSegment(1, LENGTH)
    segment.back(200_000)
    assert segment.backed < HUGE_PAGE


@pytest.mark.parametrize("error", [errno.EINVAL, errno.ENOMEM])
def test_a_segment_stops_asking_after_a_refusal(monkeypatch: pytest.MonkeyPatch, error: int) -> None:
    requests = []

    def refuse(address: int, length: int, advice: int) -> int:
        requests.append(advice)
        ctypes.set_errno(error)
        return -1

    monkeypatch.setattr(libc, "madvise", refuse)
    segment = WritableSegment(1, LENGTH)
    marks = fill(segment, 1 << 20)
    assert requests.count(MADV_COLLAPSE) == 1
    assert segment.memory[:: 1 << 20] == marks
    assert os.fstat(segment.fd).st_blocks * 512 == LENGTH
