"""Tests of the runner, with small programs in place of the suites."""

from __future__ import annotations

import contextlib
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil  # type: ignore[import-untyped]
import pytest

from . import __main__ as command
from . import flags, pages, provenance
from .execution import Step, Suite, in_turn, run
from .results import Cell, Result, load
from .suites import SUITES


def step(code: str, system: str = "Mobula", rounds: int = 1) -> Step:
    return Step(
        system,
        "step",
        [sys.executable, "-c", f"import os, subprocess, time; from sample import record; {code}"],
        rounds,
    )


def result_of(suite: Suite) -> Result:
    result = Result(suite="test", commit="abc", date="", machine="", versions={})
    run(suite, result)
    return result


def test_systems_take_turns_in_alternating_order() -> None:
    assert "".join(each.system for each in in_turn([step("", "a", 3), step("", "b", 2), step("", "c")])) == "abcbaa"


def test_a_failure_keeps_its_samples_and_stops_no_other_step(capsys: pytest.CaptureFixture[str]) -> None:
    result = result_of(
        Suite(
            [
                step("record('t', 'c', 's', 1); exit('no Ray here')", "Ray"),
                step("record('t', 'c', 's', 2, 3)", rounds=2),
            ]
        )
    )
    assert result.cells == [Cell("t", "c", "Ray", "s", [1]), Cell("t", "c", "Mobula", "s", [2, 3, 2, 3])]
    assert result.failures == ["`step` on Ray exited with status 1"]
    assert "no Ray here" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("code", "reason"),
    [("pass", "no samples"), ("record('t', 'c', 's', 1); record('t', 'c', 'ms', 1)", "in s and in ms")],
)
def test_a_step_without_valid_samples_fails(code: str, reason: str) -> None:
    (failure,) = result_of(Suite([step(code)])).failures
    assert reason in failure


def test_the_time_limit_covers_the_whole_suite() -> None:
    killed, skipped = result_of(Suite([step("time.sleep(600)"), step("pass")], minutes=0.03)).failures
    assert "was killed" in killed
    assert "was not started" in skipped


def test_a_detached_process_does_not_outlive_its_step() -> None:
    (cell,) = result_of(
        Suite([step("record('t', str(subprocess.Popen(['sleep', '90'], start_new_session=True).pid), '')")])
    ).cells
    with contextlib.suppress(psutil.NoSuchProcess):
        process = psutil.Process(int(cell.case))
        for _ in range(600):
            if process.status() == psutil.STATUS_ZOMBIE:
                return
            psutil.wait_procs([process], timeout=0.1)
        pytest.fail("the process is still running")


def test_every_step_keeps_ray_on_this_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAY_ADDRESS", "local")
    monkeypatch.setenv("RAY_USAGE_STATS_ENABLED", "1")
    seen = (
        "os.path.exists(os.path.expanduser('~/ray_bootstrap_config.yaml')), os.getenv('RAY_USAGE_STATS_ENABLED'), "
        "os.getenv('RAY_ADDRESS')"
    )
    (cell,) = result_of(Suite([step(f"record('t', str([{seen}]), '')")])).cells
    assert cell.case == "[True, '0', None]"


def test_a_failed_suite_is_saved_before_the_next_one_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command, "BUILT", tmp_path)
    monkeypatch.setattr(provenance, "commit", lambda: "abc")
    monkeypatch.setitem(SUITES, "first", Suite([step("pass")], build=["false"]))
    monkeypatch.setitem(
        SUITES, "second", Suite([step(f"record('t', 'saved', '', len(os.listdir('{tmp_path}/results')))")])
    )
    assert command.main(["first", "second", "--json", str(tmp_path / "all.json")]) == 1
    first, second = load(tmp_path / "all.json")
    assert first.failures == ["the build has failed: false"]
    assert (second.commit, second.failures, second.cells[0].values) == ("abc", [], [1])


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("nope", "no suite nope"),
        ("--rounds 0", "positive"),
        ("--rounds 99999999999", "at most"),
        ("--minutes nan", "positive"),
        ("--record --quick", "excludes"),
        ("--record", "commit your"),
        ("--on x", "no step"),
        ("tune --on Mobula --on ray", "--on 'ray'"),
        ("tune resume --on Ray", "no step of resume"),
        ("resume --only costs", "'cost' on 'Mobula'"),
        ("resume --only cost --only memory", "only once"),
        ("--json a --json b", "only once"),
    ],
)
def test_wrong_arguments_are_refused(
    arguments: str, message: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(provenance, "commit", lambda: "abc" + provenance.MODIFIED)
    with pytest.raises(SystemExit):
        flags.parse(arguments.split())
    assert message in capsys.readouterr().err


def test_a_filter_skips_suites_that_were_not_named() -> None:
    assert list(flags.chosen(flags.parse(["--on", "Dask"]))) == ["workloads"]


@pytest.mark.parametrize("name", [".", "file/all.json"])
def test_an_unwritable_file_is_refused_before_the_run(
    name: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(SystemExit):
        flags.parse(["--json", str(tmp_path / name)])
    assert "cannot write" in capsys.readouterr().err


@pytest.mark.parametrize(
    "wrong", [b'"values": [1, NaN]', b'"values": [1e999]', b'"values": [null]', b'"case": 5', b'"case": "\xff"']
)
def test_an_invalid_sample_fails_its_step_and_leaves_no_cell(wrong: bytes) -> None:
    line = b'{"table": "t", "case": "bad", "column": "c", "unit": "s", %s}\n' % wrong
    result = result_of(
        Suite([step(f"open(os.environ['BENCH_SAMPLES'], 'ab', 0).write({line!r}); record('t', 'c', 's', 1)")])
    )
    assert result.cells == [Cell("t", "c", "Mobula", "s", [1])]
    assert "invalid sample" in result.failures[0]


def test_a_missing_program_stops_no_other_step() -> None:
    result = result_of(Suite([Step("Ray", "step", ["./missing"]), step("record('t', 'c', 's', 1)")]))
    assert "could not be started" in result.failures[0]
    assert result.cells


@pytest.fixture
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Returns a directory that receives all files of the command, and adds a suite named "good"."""
    monkeypatch.setattr(command, "ROOT", tmp_path)
    monkeypatch.setattr(command, "BUILT", tmp_path)
    monkeypatch.setattr(provenance, "commit", lambda: "abc")
    monkeypatch.setitem(SUITES, "good", Suite([step("record('t', 'c', 's', 7)")]))
    (tmp_path / "README.md").write_text("<!-- bench good t -->\n<!-- end bench -->\n")
    return tmp_path


@pytest.fixture(params=[signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def stop_signal(request: pytest.FixtureRequest) -> Iterator[int]:
    """Yields a signal that fails the test unless the command handles it."""
    previous = signal.signal(request.param, lambda *_: pytest.fail("the signal was not handled"))
    yield int(request.param)
    signal.signal(request.param, previous)


def test_an_interrupted_suite_is_saved_but_not_recorded(
    checkout: Path, stop_signal: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    stopping = step(f"record('t', 'c', 's', 1); time.sleep(0.2); os.kill(os.getppid(), {stop_signal}); time.sleep(600)")
    monkeypatch.setitem(SUITES, "stopped", Suite([stopping, step("pass")]))
    monkeypatch.setitem(SUITES, "later", SUITES["good"])
    assert command.main(["good", "stopped", "later", "--record", "--json", str(checkout / "all.json")]) == 130
    _, stopped = load(checkout / "all.json")
    assert (stopped.failures, stopped.cells[0].values) == (["the run was interrupted"], [1])
    assert load(checkout / "results/stopped.json") == [stopped]
    assert list(pages.recorded(checkout)) == ["good"]
    assert "| c | 7 s |" in (checkout / "README.md").read_text()


def test_a_failed_save_loses_no_other_output(checkout: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (checkout / "results").touch()
    assert command.main(["good", "--json", str(checkout / "new/all.json")]) == 1
    assert load(checkout / "new/all.json")[0].cells
    out, err = capsys.readouterr()
    assert "| c | 7 s |" in out
    assert "cannot write" in err


def test_a_wrong_marker_is_reported_without_a_traceback(checkout: Path) -> None:
    (checkout / "README.md").write_text("<!-- bench good t Ray -->\n<!-- end bench -->\n")
    with pytest.raises(SystemExit, match=r"README\.md"):
        command.main(["--pages"])
