"""A run of the slow stages resumes on the same commit."""

import subprocess
from pathlib import Path

import pytest
from project import ROOT, RUN, commit, define, run, write

BOTH = {"first": "passed", "second": "passed"}


@pytest.fixture
def ran():
    """Commits a project whose second stage runs the script ../second.

    Returns a function that says which stages have run since its last call.
    """
    recipes = {name: f"echo {name} >>../ran" for name in ("quick", "first", "second")}
    define(recipes | {"second": recipes["second"] + "; sh ../second"}, slow=BOTH)
    commit({".gitignore": "/bin", "../second": "", "../ran": "", "tools/make/slow.mk": "SEEDS ?= 500"})

    def take():
        names = Path("../ran").read_text().split()
        write({"../ran": ""})
        return names

    return take


def test_a_run_repeats_only_what_has_not_passed_and_prints_one_table(ran, capsys):
    write({"../second": "false"})
    assert run("slow") == run("--results", "HEAD") == {"first": "passed", "second": "failed"}
    assert ran() == ["first", "second"]
    write({"../second": "true"})
    capsys.readouterr()
    assert run("slow") == BOTH and ran() == ["second"]
    assert capsys.readouterr().out.count("from an earlier run") == 1
    assert run("slow") == BOTH and ran() == []
    assert run("slow", "--again") == BOTH and ran() == ["first", "second"]


def test_a_result_belongs_to_its_commit(ran):
    run("first")
    commit({})
    assert run("--results", "HEAD") == dict.fromkeys(BOTH, "not run")
    assert run("--results", "HEAD~") == {"first": "passed", "second": "not run"}
    assert run("slow") == BOTH and ran() == ["first", "first", "second"]


def test_a_quick_stage_always_runs(ran):
    assert run() == run() and ran() == ["quick", "quick"]


@pytest.mark.parametrize("file", ["untracked", "tools/make/slow.mk"])
def test_a_changed_checkout_neither_records_nor_reuses(ran, file):
    run("first")
    write({file: "changed"})
    assert run("slow") == BOTH and ran() == ["first", "first", "second"]
    assert run("--results", "HEAD") == {"first": "passed", "second": "not run"}


def test_a_change_during_a_stage_is_not_recorded(ran):
    write({"../second": "touch untracked"})
    assert run("slow") == BOTH
    assert run("--results", "HEAD") == {"first": "passed", "second": "not run"}


@pytest.mark.parametrize("variable", ["SEEDS", "LOAD_SECONDS", "PYTEST_ADDOPTS"])
def test_a_run_with_other_settings_is_not_recorded(ran, monkeypatch, variable):
    commit({"tools/make/slow.mk": (ROOT / "tools/make/slow.mk").read_text()})
    monkeypatch.setenv(variable, "1")
    assert run("slow") == BOTH
    assert run("--results", "HEAD") == dict.fromkeys(BOTH, "not run")


def test_a_pass_with_an_unlisted_skip_does_not_count_in_ci(ran):
    write({"../second": f"{ROOT}/tools/skip.sh tensor 'no torch'"})
    assert run("slow") == BOTH
    assert run("slow", "--strict-skips") == {"first": "passed", "second": "unlisted skips"}


def test_a_run_continues_if_its_results_cannot_be_recorded(ran, monkeypatch, capsys):
    monkeypatch.setenv("XDG_CACHE_HOME", "/dev/null/cache")
    assert run("slow") == BOTH
    assert "the cache cannot be written" in capsys.readouterr().out


def test_a_damaged_record_is_ignored(ran):
    run("first")
    (record,) = Path("../cache").rglob("first.json")
    record.write_text("{")
    assert run("first") == {"first": "passed"} and ran() == ["first", "first"]


def test_the_results_of_an_unknown_commit_are_refused(ran):
    done = subprocess.run([*RUN, "--results", "absent"], capture_output=True, text=True)
    assert done.returncode == 2 and "no commit 'absent'" in done.stderr
