"""Describes the source, the machine and the software of a run."""

from __future__ import annotations

import os
import platform
import re
import subprocess
from importlib.metadata import version
from pathlib import Path

import psutil  # type: ignore[import-untyped]
from sample import ROOT

MODIFIED = "-modified"


def output(*command: str) -> str:
    """Runs a command in the checkout, and returns its output."""
    return subprocess.check_output(command, cwd=ROOT, text=True).strip()


def commit() -> str:
    """Returns the commit. It ends in `MODIFIED` if anything but results and Markdown files differs from that commit."""
    changes = output("git", "status", "--porcelain", "--", ".", ":!tests/bench/results", ":!*.md")
    return output("git", "rev-parse", "--short=12", "HEAD") + (MODIFIED if changes else "")


def machine() -> str:
    """Describes the processor, the memory and the kernel."""
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    cpus = len(os.sched_getaffinity(0))
    gibibytes = psutil.virtual_memory().total / (1 << 30)
    return (
        f"{model[1] if model else platform.machine()}, {cpus} CPUs, {gibibytes:.0f} GiB, "
        f"Linux {platform.release().partition('-')[0]}"
    )


def versions(packages: list[str]) -> dict[str, str]:
    """Returns the versions of the three languages, and of Python packages."""
    go = output("go", "env", "GOVERSION").removeprefix("go")
    node = output("node", "--version").removeprefix("v")
    return {"Go": go, "CPython": platform.python_version(), "Node.js": node} | {
        name: version(name) for name in packages
    }
