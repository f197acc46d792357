"""`make stress SINCE=COMMIT`, on a small project with a real pytest, Go and Node.js."""

import subprocess
import sys
from pathlib import Path

import added_tests
import psutil
import pytest
import stress
from project import ROOT, commit, write

GO = 'package it\nimport "testing"\nfunc TestOld(t *testing.T) { t.Fatal() }\n'
PYTHON = "def test_old(): assert False\n"
TYPESCRIPT = 'const { test } = require("node:test");\ntest("old", () => { throw 1; });\n'


@pytest.fixture(autouse=True)
def _old_tests(_project, monkeypatch):
    """Commits a failing test in each language. The compiler of TypeScript only copies its file."""
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    files = {"go.mod": "module it", "it/it_test.go": GO, "py/test_it.py": PYTHON, "ts/test/it.test.ts": TYPESCRIPT}
    write({"ts/node_modules/.bin/tsc": "#!/bin/sh\nmkdir -p build/test; cp test/it.test.ts build/test/it.test.js"})
    Path("ts/node_modules/.bin/tsc").chmod(0o755)
    commit(files | {"Makefile": "ts/node_modules/.built go-actors: ;"})


def repeat(*arguments):
    """Runs the command. By default it has no load, which would slow down the stages that run beside this one."""
    done = subprocess.run(
        [sys.executable, ROOT / "tools/stages/stress.py", "--busy=0", *arguments],
        capture_output=True,
        text=True,
        timeout=240,
    )
    print(done.stdout, done.stderr)
    return done


def test_new_tests_are_found_but_moved_tests_are_not():
    Path("py/test_it.py").unlink()
    write({
        "py/moved/test_it.py": PYTHON + "class TestGroup:\n    async def test_new(self): pass\n",
        "it/it_test.go": GO + ('func TestMain(m *testing.M) {}\nfunc TestLong(t *testing.T) {\n\tlong.Test(t, "")\n}\n'
        'func FuzzNew(f *testing.F) {}'),
        "it/testdata/it_test.go": GO,
        "ts/test/it.test.ts": TYPESCRIPT + "test(\n  `it's ${new}`, () => /a/.test('b'));",
    })  # fmt: skip
    found = {(test.name, test.long) for test in added_tests.since("HEAD")}
    assert found == {("TestGroup::test_new", False), ("TestLong", True), ("FuzzNew", False), ("it's ${new}", False)}


def test_only_the_new_tests_of_each_language_are_repeated():
    write({
        "it/it_test.go": GO + "func TestOl(t *testing.T) {}",
        "py/test_it.py": PYTHON + "def test_new(): open('../../runs', 'a').write('x')",
        "ts/test/it.test.ts": TYPESCRIPT + "test(`new (${1 + 1})`, () => {});",
    })  # fmt: skip
    done = repeat("--since", "HEAD", "--count", "2")
    assert done.returncode == 0 and done.stdout.count("2 of 2 runs passed") == 3
    assert Path("../runs").read_text() == "xx"


def test_a_test_that_fails_only_in_a_later_run_fails_the_command():
    write({"py/test_it.py": PYTHON + "def test_new(): open('ran', 'x')"})
    done = repeat("--since", "HEAD")
    assert done.returncode == 1 and "run 2 of 20 failed" in done.stderr and "FileExistsError" in done.stdout


def test_a_test_that_does_not_finish_in_time_fails_the_command():
    write({"py/test_it.py": PYTHON + "def test_new(): __import__('time').sleep(600)"})
    done = repeat("--since", "HEAD", "--minutes", "0.005")
    assert done.returncode == 1 and "run 1 of 20 timed out" in done.stderr


def test_no_run_starts_that_might_not_finish_in_time(monkeypatch):
    now = [0.0]

    def run_for_ten_seconds(command, environment, log, limit_s, stop):
        now[0] += 10
        log.write_text("passed")
        return stress.process.Exit("", wall_s=10)

    monkeypatch.setattr(stress.process, "run", run_for_ten_seconds)
    monkeypatch.setattr(stress.process, "stop_on_signals", lambda stop: None)
    monkeypatch.setattr(stress.time, "monotonic", lambda: now[0])
    batches = [stress.Batch(title, Path(), [], [], "passed") for title in "ab"]
    assert stress._repeat(batches, 20, 100, Path("log").resolve()) == ""
    assert [batch.runs for batch in batches] == [4, 4]


def test_a_pattern_that_matches_no_test_fails_the_command():
    done = repeat("--test", "it", "--run", "TestAbsent")
    assert done.returncode == 1 and "no test ran" in done.stderr


def test_a_change_without_new_tests_passes_and_an_unknown_commit_does_not():
    assert [repeat("--since", commit).returncode for commit in ("HEAD", "absent")] == [0, 1]


def test_the_load_lasts_as_long_as_its_block():
    with stress._load(2):
        assert [child.name() for child in psutil.Process().children()] == ["sh", "sh"]
    assert psutil.Process().children() == []


@pytest.mark.parametrize(("file", "advice"), [("it/it_test.go", "TEST=it,"), ("go.mod", "give a Go package")])
def test_a_file_that_cannot_be_run_is_refused(file, advice):
    done = repeat("--test", file)
    assert done.returncode == 2 and advice in done.stderr
