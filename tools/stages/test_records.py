"""A result is stored under a hash of its inputs."""

import os
import shutil
from pathlib import Path

import pytest
from project import ROOT, commit, define, run, write

BOTH = {"first": "passed", "second": "passed"}
COMPONENTS = """
[core]
source = ["core"]
[library]
source = ["library"]
tests = ["tests"]
uses = ["core"]
"""


@pytest.fixture
def ran():
    """Commits a project whose second stage tests the library, and runs the script ../second.

    Returns a function that says which stages have run since its last call.
    """
    recipes = {name: f"echo {name} >>../ran" for name in ("unit", "first", "second")}
    recipes["second"] += "; sh ../second"
    define(recipes, slow=BOTH, components=COMPONENTS, first='of = ["core"]', second='of = ["library"]')
    files = ["../second", "../ran", "core/a", "library/a", "tests/test_a", "notes"]
    commit({".gitignore": "/bin", "tools/make/seeds.mk": "SEEDS ?= 500", **dict.fromkeys(files, "")})

    def take():
        names = Path("../ran").read_text().split()
        write({"../ran": ""})
        return names

    return take


def test_a_run_repeats_only_what_has_not_passed_and_prints_one_table(ran, capsys):
    write({"../second": "false"})
    assert run("slow") == run("--results") == {"first": "passed", "second": "failed"}
    assert ran() == ["first", "second"]
    write({"../second": "true"})
    capsys.readouterr()
    assert run("slow") == BOTH and ran() == ["second"]
    assert capsys.readouterr().out.count("from an earlier run") == 1
    assert run("slow") == BOTH and ran() == []
    assert run("slow", "--again") == BOTH and ran() == ["first", "second"]


@pytest.mark.parametrize(
    ("file", "repeated"),
    [
        ("notes", []),
        ("tests/test_a", ["second"]),
        ("library/new", ["second"]),
        ("core/a", ["first", "second"]),
    ],
)
@pytest.mark.parametrize("change", [write, commit])
def test_a_change_discards_only_the_results_that_depend_on_it(ran, change, file, repeated):
    run("slow")
    ran()
    change({file: "changed"})
    assert run("slow") == BOTH and ran() == repeated


@pytest.mark.parametrize("change", [os.unlink, lambda path: os.chmod(path, 0o755), lambda path: os.rename(path, "b")])
def test_the_name_and_the_mode_of_a_file_are_inputs(ran, change):
    run("slow")
    change("library/a")
    assert run("--results") == {"first": "passed", "second": "not run"}


def test_the_version_of_a_tool_is_an_input(ran, tmp_path, monkeypatch):
    run("slow")
    (tmp_path / "node").symlink_to(shutil.which("make"))
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    assert run("--results") == dict.fromkeys(BOTH, "not run")


def test_a_result_returns_with_its_inputs_and_has_its_duration(ran, capsys):
    write({"../second": "sleep 1"})
    run("slow")
    write({"core/a": "changed"})
    assert run("--results") == dict.fromkeys(BOTH, "not run")
    write({"core/a": ""})
    capsys.readouterr()
    assert run("--results") == BOTH
    (row,) = (line for line in capsys.readouterr().out.splitlines() if line.startswith("second"))
    assert row.split()[2] != "0:00"


def test_a_quick_stage_always_runs(ran):
    assert run() == run() and ran() == ["unit", "unit"]


def test_a_change_during_a_stage_is_not_recorded(ran):
    write({"../second": "touch library/untracked"})
    assert run("slow") == BOTH
    assert run("--results") == {"first": "passed", "second": "not run"}
    Path("library/untracked").unlink()
    assert run("--results") == {"first": "passed", "second": "not run"}


@pytest.mark.parametrize("variable", ["SEEDS", "MARKS", "PYTEST_ADDOPTS"])
def test_a_run_with_other_settings_is_not_recorded(ran, monkeypatch, variable):
    shutil.copytree(ROOT / "tools/make", "tools/make", dirs_exist_ok=True)
    monkeypatch.setenv(variable, "1")
    assert run("slow") == BOTH
    monkeypatch.delenv(variable)
    assert run("--results") == dict.fromkeys(BOTH, "not run")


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
    (record,) = Path("../cache").rglob("first/*.json")
    record.write_text("{")
    assert run("first") == {"first": "passed"} and ran() == ["first", "first"]
