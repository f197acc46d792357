"""Keeps the results of slow stages under their commit, so that a run can resume."""

from __future__ import annotations

import json
import os
import re
from dataclasses import asdict, dataclass
from pathlib import Path

import repository
from process import Exit
from reports import Case
from summary import Result

_SETTING = re.compile(r"^(\w+) \?=", re.MULTILINE)
# With these variables, pytest and rapid can run fewer tests or examples.
_SETTINGS_OF_TOOLS = {"PYTEST_ADDOPTS", "RAPID_CHECKS"}
_HARMLESS_SETTINGS = {"MOBULA_TEST_REPORTS", "TEST_JOBS"}


class NotRecordableError(Exception):
    """The results of this run would not describe a commit."""


@dataclass(frozen=True, slots=True)
class Records:
    """The results of one commit. All checkouts of a user share them."""

    commit: str

    @classmethod
    def of_checkout(cls) -> Records:
        """Returns the records of the commit that is checked out.

        Raises:
            NotRecordableError: The checkout has changes, or a variable such as SEEDS changes what a stage does.
        """
        commit = repository.clean_commit()
        if commit is None:
            raise NotRecordableError("the checkout differs from its commit")
        # make exports the variables of its command line, so the environment has them too.
        makefiles = "".join(
            file.read_text() for file in map(Path, ("tools/make/slow.mk", "tools/make/test.mk")) if file.exists()
        )
        if settings := sorted(
            (os.environ.keys() & {*_SETTING.findall(makefiles), *_SETTINGS_OF_TOOLS}) - _HARMLESS_SETTINGS
        ):
            raise NotRecordableError(f"{settings[0]} is set")
        return cls(commit)

    def _file(self, stage: str) -> Path:
        cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
        return cache / "mobula-build" / "results" / self.commit / f"{stage}.json"

    def load(self, stage: str) -> Result | None:
        """Returns the last result of a stage, or None if there is no readable record."""
        try:
            record = json.loads(self._file(stage).read_text())
            cases, unlisted = ([Case(**case) for case in record[key]] for key in ("cases", "unlisted_skips"))
            return Result(
                stage, record["verdict"], Exit(**record["exit"]), record["output"], cases, unlisted, recorded=True
            )
        except (OSError, ValueError, LookupError, TypeError):
            return None

    def save(self, result: Result) -> bool:
        """Records a result, unless the checkout has changed since the run began. Reports whether it did."""
        if repository.clean_commit() != self.commit:
            return False
        file = self._file(result.stage)
        file.parent.mkdir(parents=True, exist_ok=True)
        partial = file.with_suffix(f".{os.getpid()}")
        partial.write_text(json.dumps(asdict(result)))
        partial.replace(file)
        return True
