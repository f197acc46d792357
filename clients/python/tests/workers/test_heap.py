"""Tasks with large results reuse the heap memory of earlier tasks."""

from __future__ import annotations

import mmap
import platform
import resource
from collections.abc import Iterator
from typing import Any

import pytest

import mobula

pytestmark = pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs the allocator of glibc")

PIECES = 16
SIZE = 1 << 20
PAGES = PIECES * SIZE // mmap.PAGESIZE


@pytest.fixture(scope="module")
def node(binary: str) -> Iterator[None]:
    mobula.init(num_cpus=1, log_to_driver=False)
    yield
    mobula.shutdown()


def later_faults(**options: Any) -> int:
    """Returns the median number of page faults with which a task creates its results, after the first tasks."""

    def partition() -> list[bytes | int]:
        before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
        pieces = [b"x" * SIZE for _ in range(PIECES)]
        return [*pieces, resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before]

    task: Any = mobula.remote(num_returns=PIECES + 1, **options)(partition)
    counts: list[int] = [mobula.get(task.remote()[-1]) for _ in range(7)]
    return sorted(counts[2:])[2]


def test_later_tasks_create_their_results_without_page_faults(node: None) -> None:
    assert later_faults() < PAGES // 8


def test_the_settings_of_the_user_have_priority(node: None) -> None:
    assert later_faults(runtime_env={"env_vars": {"MALLOC_MMAP_THRESHOLD_": "65536"}}) > PAGES // 8
