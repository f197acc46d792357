"""A pytest plug-in that runs the suite with remote drivers. `make remote-test` uses it, and redirect.py says how it works."""

from __future__ import annotations

import fnmatch
import os
import sys
import tempfile
from pathlib import Path

import pytest
import redirect
from not_remote import NOT_REMOTE

from mobula._session.process import process

_HERE = Path(__file__).parent
_remote_tests: set[str] = set()
_sessions_before = 0


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--network", default="", help="the command of a proxy that cuts and delays the connection, without its -target")


def pytest_configure(config: pytest.Config) -> None:
    record = tempfile.NamedTemporaryFile(prefix="mobula-record-")
    config.add_cleanup(record.close)
    os.environ.update({redirect.NETWORK: config.getoption("network"), redirect.RECORD: record.name, "MOBULA_PYTHON": sys.executable})
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [str(_HERE), os.environ.get("PYTHONPATH")]))
    redirect.install()


def _is_listed(name: str) -> bool:
    return any(fnmatch.fnmatchcase(name, f"tests/{pattern}") for patterns in NOT_REMOTE.values() for pattern in patterns)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    listed = {item for item in items if _is_listed(item.nodeid.partition("::")[0]) or _is_listed(item.nodeid.partition("[")[0])}
    config.hook.pytest_deselected(items=list(listed))
    items[:] = [item for item in items if item not in listed]


def _recorded() -> list[str]:
    return Path(os.environ[redirect.RECORD]).read_text().split()


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    global _sessions_before
    sessions = _recorded().count("session")
    if report.when == "call" and report.passed and (sessions > _sessions_before or getattr(process.session, "gateway", "")):
        _remote_tests.add(report.nodeid)
    if report.when == "teardown":
        _sessions_before = sessions


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    lines = _recorded()
    cuts = sum(int(line) for line in lines if line.isdigit())
    terminalreporter.write_line(f"{len(_remote_tests)} tests passed with a remote driver, in {lines.count('session')} sessions with {cuts} cuts")
