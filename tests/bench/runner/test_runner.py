"""Tests of the runner, with small programs in place of the suites."""

from __future__ import annotations

import contextlib
import sys
from pathlib import Path

import psutil  # type: ignore[import-untyped]
import pytest

from . import __main__ as command
from . import provenance
from .execution import Step, Suite, in_turn, run
from .results import Cell, Result, load
from .suites import SUITES


def step(code: str, system: str = "Mobula", rounds: int = 1) -> Step:
    return Step(system, "step", [sys.executable, "-c", f"import os, subprocess, time; from sample import record; {code}"], rounds)


def result_of(suite: Suite) -> Result:
    result = Result(suite="test", commit="abc", date="", machine="", versions={})
    run(suite, result)
    return result


def test_systems_take_turns_in_alternating_order() -> None:
    assert "".join(each.system for each in in_turn([step("", "a", 3), step("", "b", 2), step("", "c")])) == "abcbaa"


def test_a_failure_keeps_its_samples_and_stops_no_other_step(capsys: pytest.CaptureFixture[str]) -> None:
    result = result_of(Suite([step("record('t', 'c', 's', 1); exit('no Ray here')", "Ray"), step("record('t', 'c', 's', 2, 3)", rounds=2)]))
    assert result.cells == [Cell("t", "c", "Ray", "s", [1]), Cell("t", "c", "Mobula", "s", [2, 3, 2, 3])]
    assert result.failures == ["`step` on Ray exited with status 1"]
    assert "no Ray here" in capsys.readouterr().err


@pytest.mark.parametrize(("code", "reason"), [("pass", "no samples"), ("record('t', 'c', 's', 1); record('t', 'c', 'ms', 1)", "in s and in ms")])
def test_a_step_without_valid_samples_fails(code: str, reason: str) -> None:
    (failure,) = result_of(Suite([step(code)])).failures
    assert reason in failure


def test_the_time_limit_covers_the_whole_suite() -> None:
    killed, skipped = result_of(Suite([step("time.sleep(600)"), step("pass")], minutes=0.03)).failures
    assert "was killed" in killed
    assert "was not started" in skipped


def test_a_detached_process_does_not_outlive_its_step() -> None:
    (cell,) = result_of(Suite([step("record('t', str(subprocess.Popen(['sleep', '90'], start_new_session=True).pid), '')")])).cells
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
    seen = "os.path.exists(os.path.expanduser('~/ray_bootstrap_config.yaml')), os.getenv('RAY_USAGE_STATS_ENABLED'), os.getenv('RAY_ADDRESS')"
    (cell,) = result_of(Suite([step(f"record('t', str([{seen}]), '')")])).cells
    assert cell.case == "[True, '0', None]"


def test_a_failed_suite_is_saved_before_the_next_one_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command, "BUILT", tmp_path)
    monkeypatch.setattr(provenance, "commit", lambda: "abc")
    monkeypatch.setitem(SUITES, "first", Suite([step("pass")], build=["false"]))
    monkeypatch.setitem(SUITES, "second", Suite([step(f"record('t', 'saved', '', len(os.listdir('{tmp_path}/results')))")]))
    assert command.main(["first", "second", "--json", str(tmp_path / "all.json")]) == 1
    first, second = load(tmp_path / "all.json")
    assert first.failures == ["the build has failed: false"]
    assert (second.commit, second.failures, second.cells[0].values) == ("abc", [], [1])


@pytest.mark.parametrize(
    ("arguments", "message"),
    [("nope", "no suite nope"), ("--rounds 0", "positive"), ("--record --quick", "excludes"), ("--record", "commit your"), ("--on x", "no step")],
)
def test_wrong_arguments_are_refused(arguments: str, message: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(provenance, "commit", lambda: "abc" + provenance.MODIFIED)
    with pytest.raises(SystemExit):
        command.parse(arguments.split())
    assert message in capsys.readouterr().err
