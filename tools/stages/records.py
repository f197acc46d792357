"""Keeps the result of each stage under a hash of its inputs, so that a change discards only what it affects."""

from __future__ import annotations

import functools
import hashlib
import json
import os
import re
import subprocess
from dataclasses import asdict, dataclass
from pathlib import Path

import repository
from plan import Plan, Stage
from process import Exit
from reports import Case

_SETTING = re.compile(r"^(\w+) \?=", re.MULTILINE)
# With these variables, pytest and rapid can run fewer tests or other examples.
_SETTINGS_OF_TOOLS = {"PYTEST_ADDOPTS", "RAPID_CHECKS", "RAPID_SEED"}
_HARMLESS_SETTINGS = {"MOBULA_TEST_REPORTS", "STAGES", "TEST_JOBS", "UV_DEFAULT_INDEX", "VERSION"}


@dataclass(frozen=True, slots=True)
class Record:
    """What a stage has done. It has no verdict, because the list of allowed skips can change."""

    exit: Exit
    output: str
    cases: list[Case]


def changed_setting() -> str | None:
    """Returns a variable such as SEEDS that is set, and that changes what a stage does."""
    # make exports the variables of its command line, so the environment has them too.
    makefiles = "".join(file.read_text() for file in (Path("Makefile"), *Path("tools/make").glob("*.mk")))
    settings = {*_SETTING.findall(makefiles), *_SETTINGS_OF_TOOLS} - _HARMLESS_SETTINGS
    return min(filter(os.environ.get, settings), default=None)


def key(plan: Plan, stage: Stage) -> str:
    """Returns a hash of the stage's tests, of the versions of the tools, and of its inputs in the working tree."""
    digest = hashlib.sha256(repr((stage.tests, _tools())).encode())
    for path in repository.files():
        if plan.is_input(stage, path):
            file = Path(path)
            content = os.fsencode(file.readlink()) if file.is_symlink() else file.read_bytes()
            digest.update(repr((path, os.access(path, os.X_OK), len(content))).encode() + content)
    return digest.hexdigest()


@functools.cache
def _tools() -> str:
    command = "uname -sm; go version; python3 --version; node --version; cc --version"
    return subprocess.run(command, shell=True, capture_output=True, text=True).stdout


def _file(stage: Stage, key: str) -> Path:
    """All checkouts of a user share the records."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    return cache / "mobula-build" / "results" / stage.name / f"{key}.json"


def load(stage: Stage, key: str) -> Record | None:
    """Returns the last run of a stage with these inputs, or None if there is no readable record."""
    try:
        record = json.loads(_file(stage, key).read_text())
        return Record(Exit(**record["exit"]), record["output"], [Case(**case) for case in record["cases"]])
    except (OSError, ValueError, LookupError, TypeError):
        return None


def save(stage: Stage, key: str, record: Record) -> None:
    """Stores a run of a stage with these inputs."""
    file = _file(stage, key)
    file.parent.mkdir(parents=True, exist_ok=True)
    partial = file.with_suffix(f".{os.getpid()}")
    partial.write_text(json.dumps(asdict(record)))
    partial.replace(file)
