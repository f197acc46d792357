"""The CPUs and the memory that this process may use, by the rules of the node (internal/machine). Both are tested with the same files."""

from __future__ import annotations

import os
import sys
from pathlib import Path, PurePosixPath
from typing import NamedTuple

__all__: list[str] = []


class Memory(NamedTuple):
    """A limit and its use in bytes. The use leaves out the file cache."""

    total: int
    used: int


class Machine:
    """The machine whose /proc and /sys are below ``root``."""

    def __init__(self, root: Path = Path("/")) -> None:
        self._root = root

    def cpus(self) -> float:
        """Returns the CPUs of the affinity, or the lowest quota of the control groups. The result is at least 1."""
        cpus = float(len(os.sched_getaffinity(0)) if sys.platform == "linux" else os.cpu_count() or 1)
        for group in self._groups():
            match _numbers(group / "cpu.max") or _numbers(group / "cpu.cfs_quota_us") + _numbers(group / "cpu.cfs_period_us"):
                case [quota, period] if quota and period:
                    cpus = min(cpus, quota / period)
                case _:
                    pass
        return max(1.0, round(cpus, 4))

    def memory(self) -> Memory:
        """Returns the memory of the machine or control group that has the lowest limit."""
        host = _fields(self._root / "proc/meminfo")
        total = host.get("MemTotal:", 0) * 1024 or os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
        lowest = Memory(total, total - host["MemAvailable:"] * 1024 if "MemAvailable:" in host else 0)
        for group in self._groups():
            limits = [n for name in ("memory.max", "memory.high", "memory.limit_in_bytes") for n in _numbers(group / name) if n]
            if limits and min(limits) < lowest.total:
                lowest = Memory(min(limits), _used(group))
        return lowest

    def _groups(self) -> list[Path]:
        """Returns the directories of the control groups for memory and CPUs, and of the groups around them, innermost first."""
        groups: list[Path] = []
        for line in _text(self._root / "proc/self/cgroup").splitlines():
            if line.count(":") < 2:
                continue
            _, controllers, name = line.split(":", 2)  # "0::/path" in version 2, and "4:memory:/path" in version 1
            inner = PurePosixPath(os.path.normpath(f"/{name.lstrip('/')}").lstrip("/"))
            for mount in {"", "cpu", "memory"}.intersection(controllers.split(",")):
                groups += [self._root / "sys/fs/cgroup" / mount / path for path in (inner, *inner.parents)]
        return groups


def _used(group: Path) -> int:
    """Returns the bytes that a control group uses, without the file cache."""
    current, stat = _numbers(group / "memory.current"), _fields(group / "memory.stat")
    prefix = "" if current else "total_"
    used = sum(current or _numbers(group / "memory.usage_in_bytes"))
    return max(0, used - stat.get(f"{prefix}inactive_file", 0) - stat.get(f"{prefix}active_file", 0))


def _text(file: Path) -> str:
    """Returns the text of a file, which is empty if the file cannot be read."""
    try:
        return file.read_text(encoding="utf-8", errors="surrogateescape")
    except OSError:
        return ""


def _numbers(file: Path) -> list[int]:
    """Returns the numbers in a file. "max" and -1 mean no limit, and are left out."""
    return [int(word) for word in _text(file).split() if word.isdecimal()]


def _fields(file: Path) -> dict[str, int]:
    """Returns the numbers of a file in which each line has a name and a number."""
    return {words[0]: int(words[1]) for words in map(str.split, _text(file).splitlines()) if len(words) > 1 and words[1].isdecimal()}
