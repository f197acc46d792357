"""Runs one round of a benchmark in new processes, and formats the tables of its results."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from beside_ray import offline

LIMIT_SECONDS = 600

Figures = dict[str, float]


def measure(system: str, command: list[str], variables: dict[str, str], *, peer: bool) -> dict[str, Figures]:
    """Runs a command, and returns the figures that it prints by workload. A peer gets a temporary home directory."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the command has its own session, so this process must kill it
    with tempfile.TemporaryDirectory() as home:
        env = {**os.environ, **variables, **(offline(Path(home)) if peer else {})}
        env.pop("PYTHONDONTWRITEBYTECODE", None)  # uv installs no bytecode, so every import of torch would compile it
        with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
            try:
                output = process.communicate(timeout=LIMIT_SECONDS)[0]
            except BaseException:
                os.killpg(process.pid, signal.SIGKILL)
                raise
    if process.returncode:
        sys.exit(f"the workloads failed on {system}")
    lines = [json.loads(text) for line in output.splitlines() if (text := line.partition("figures: ")[2])]
    return {line.pop("workload"): line for line in lines}


def table(header: list[str], rows: list[list[str]]) -> str:
    """Returns a Markdown table, or nothing if there are no rows."""
    if not rows:
        return ""
    lines = ["| " + " | ".join(row) + " |" for row in (header, *rows)]
    return "\n".join([lines[0], "|---|" + "--:|" * (len(header) - 1), *lines[1:], ""])
