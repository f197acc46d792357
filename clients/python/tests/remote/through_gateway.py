"""A pytest plug-in that runs tests with remote drivers.

`make remote-test` uses it, and redirect.py says how it works.
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Generator
from pathlib import Path

import pytest
import redirect
from support import needs

from mobula._session.process import process

_HERE = Path(__file__).parent
_REMOTE = "remote driver"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--network", default="", help="the command of a proxy that cuts and delays the connection, without its -target"
    )


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(_Counter())
    # Each process of a parallel run has its own record, in the folder of the main process.
    if hasattr(config, "workerinput"):
        folder = Path(os.environ[redirect.RECORD]).parent
    else:
        folder = Path(tempfile.mkdtemp(prefix="mobula-records-"))
        config.add_cleanup(lambda: shutil.rmtree(folder, ignore_errors=True))
    record = folder / str(os.getpid())
    record.touch()
    os.environ.update(
        {redirect.NETWORK: config.getoption("network"), redirect.RECORD: str(record), "MOBULA_PYTHON": sys.executable}
    )
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [str(_HERE), os.environ.get("PYTHONPATH")]))
    redirect.install()


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    needs.deselect(config, items, lacking={"local driver", "unpatched client"})


class _Counter:
    """Counts the tests that pass with a remote driver.

    The run fails if there is none, because the redirection then has no effect.
    """

    def __init__(self) -> None:
        self._remote_tests: set[str] = set()
        self._sessions_before = 0

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        sessions = Path(os.environ[redirect.RECORD]).read_text().split().count("session")
        if (
            report.when == "call"
            and report.passed
            and (sessions > self._sessions_before or getattr(process.session, "gateway", ""))
        ):
            report.user_properties.append((_REMOTE, True))
        if report.when == "teardown":
            self._sessions_before = sessions
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if _REMOTE in dict(report.user_properties):
            self._remote_tests.add(report.nodeid)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if hasattr(session.config, "workerinput"):
            return
        if (
            session.exitstatus == pytest.ExitCode.OK
            and not self._remote_tests
            and not session.config.getoption("collectonly")
        ):
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        lines = [
            line for record in Path(os.environ[redirect.RECORD]).parent.iterdir() for line in record.read_text().split()
        ]
        cuts = sum(int(line) for line in lines if line.isdigit())
        passed = len(self._remote_tests)
        terminalreporter.write_line(
            f"{passed} tests passed with a remote driver, in {lines.count('session')} sessions with {cuts} cuts"
        )
