"""Lists the subcommands and flags of the two commands, by running them."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

# The help texts leave these out, so each is tried instead.
_HIDDEN = [
    (command, flag)
    for command in ("up", "join")
    for flag in ("--num-cpus", "--num-gpus", "--object-spilling-directory")
]
_FLAG = re.compile(r"^  (?:(-\w), |    )(--[\w-]+)( \S+)?(?:  |$)", re.MULTILINE)


def features(mobula: Path, generator: Path) -> list[str]:
    """Returns one line for each subcommand and each flag. A flag that takes a value ends in ``VALUE``."""
    lines = list(_walk(mobula, []))
    lines += [
        f"mobula {command} {flag} VALUE"
        for command, flag in _HIDDEN
        if _run(mobula, command, flag, "1", "--help").returncode == 0
    ]
    usage = _run(generator, "-help")
    lines += [f"mobula-gen {flag}" for flag in re.findall(r"^  (-[\w-]+)", usage.stdout + usage.stderr, re.MULTILINE)]
    return sorted(set(lines))


def _run(program: Path, *args: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([program, *args], capture_output=True, text=True, timeout=60)


def _walk(mobula: Path, path: list[str]) -> Iterator[str]:
    name = " ".join(["mobula", *path])
    yield name
    text = _run(mobula, *path, "--help").stdout
    for short, long, value in _FLAG.findall(text):
        yield from (f"{name} {flag}{' VALUE' if value else ''}" for flag in (short, long) if flag)
    for aliases in re.findall(r"^Aliases:\n  (.*)", text, re.MULTILINE):
        yield from (" ".join(["mobula", *path[:-1], alias]) for alias in aliases.split(", "))
    # The shell completion lists the subcommands, each with a tab and its description.
    for command in re.findall(r"^([a-z][\w-]*)\t", _run(mobula, "__complete", *path, "").stdout, re.MULTILINE):
        if command != "help":
            yield from _walk(mobula, [*path, command])
