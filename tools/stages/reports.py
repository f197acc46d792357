"""Reads the JUnit reports of pytest, gotestsum and Node.js, and the list of allowed skips."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Literal
from xml.etree import ElementTree

_COMMON_PREFIX = re.compile(r"^(github\.com/mobula-dev/mobula/|::)")
_GO_PROGRESS = re.compile(r"^\s*(=== [A-Z]+ |--- SKIP: ).*$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Case:
    """The outcome of one test. The message says why it failed or was skipped."""

    name: str
    outcome: Literal["passed", "failed", "skipped", "not run"]
    seconds: float = 0.0
    message: str = ""


@dataclass(frozen=True, slots=True)
class AllowedSkip:
    """An entry of .ci/allowed-skips.toml, which describes the fields."""

    tests: Sequence[str]
    reasons: Sequence[str]
    stages: Sequence[str] = ("*",)

    def covers(self, stage: str, case: Case) -> bool:
        """Reports whether that stage may skip the test for the reason that the test gave."""
        return (
            any(fnmatchcase(stage, pattern) for pattern in self.stages)
            and any(fnmatchcase(case.name, pattern) for pattern in self.tests)
            and any(reason in case.message for reason in self.reasons)
        )


def allowed_skips(file: Path) -> list[AllowedSkip]:
    """Returns the entries of the list."""
    entries = tomllib.loads(file.read_text())["skip"]
    for entry in entries:
        # A string would be taken as a list of letters, which allows almost every skip.
        if not all(isinstance(value, list) for value in entry.values()):
            raise ValueError(f"{file}: every value must be a list: {entry}")
    return [AllowedSkip(**entry) for entry in entries]


def read(directory: Path, stopped: bool) -> list[Case]:
    """Returns the tests of all reports in a directory.

    An unreadable report counts as a failed test, because it could hide skips. So does a report without tests, because
    Go succeeds when the pattern of -run matches nothing. If the stage was stopped, such a report counts as not run, and
    so does a test that had not finished.
    """
    cases: list[Case] = []
    missing: Literal["failed", "not run"] = "not run" if stopped else "failed"
    for file in sorted(directory.iterdir()):
        try:
            found = [_case(element, stopped) for element in ElementTree.parse(file).iter("testcase")]
            cases += found or [Case(f"the report {file.name}", missing, message="it has no test")]
        except ElementTree.ParseError as error:
            cases.append(Case(f"the report {file.name}", missing, message=f"it is incomplete: {error}"))
    return cases


def _case(element: ElementTree.Element, stopped: bool) -> Case:
    name = _COMMON_PREFIX.sub("", f"{element.get('classname', '')}::{element.get('name')}")
    seconds = float(element.get("time") or 0)
    if stopped and _is_unfinished(element):
        return Case(name, "not run")
    for remark in element:
        message = _GO_PROGRESS.sub("", f"{remark.get('message', '')}\n{remark.text or ''}")
        if remark.tag in ("failure", "error", "skipped"):
            return Case(name, "skipped" if remark.tag == "skipped" else "failed", seconds, " ".join(message.split()))
    return Case(name, "passed", seconds)


def _is_unfinished(element: ElementTree.Element) -> bool:
    """Such a test has no name from pytest, or a negative time from gotestsum. Node.js says that it was cancelled."""
    return (
        not element.get("name")
        or element.get("time", "").startswith("-")
        or any(remark.get("type") in ("cancelledByParent", "testAborted") for remark in element)
    )
