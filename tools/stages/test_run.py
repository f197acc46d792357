"""The runner, on small projects with a real make, pytest, Go and Node.js."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest
from project import ROOT, RUN, commit, define, run, verdicts, write

REPORT = '"$$MOBULA_TEST_REPORTS/report"'
SKIPPERS = {
    "a Python test": (
        {"test_it.py": "import pytest\ndef test_tensor(): pytest.skip('no torch')"},
        f"{sys.executable} -m pytest --disable-plugin-autoload --junitxml={REPORT}",
    ),
    "a Python module": (
        {
            "test_tensor.py": "import pytest\npytest.importorskip('absent', reason='no torch')",
            "test_it.py": "def test_it(): pass",
        },
        f"{sys.executable} -m pytest --disable-plugin-autoload --junitxml={REPORT}",
    ),
    "Go": (
        {
            "go.mod": "module it",
            "it_test.go": 'package it\nimport "testing"\nfunc Test_tensor(t *testing.T) { t.Skip("no torch") }',
        },
        f"gotestsum --junitfile {REPORT} -- -vet=off .",
    ),
    "Node.js": (
        {"it.js": "require('node:test')('tensor', { skip: 'no torch' }, () => {})"},
        f"node --test --test-reporter=junit --test-reporter-destination={REPORT} it.js",
    ),
    "a script": ({}, f"{ROOT}/tools/skip.sh tensor 'no torch'"),
}


def test_the_stages_after_a_failure_still_run():
    define({"first": "false", "second": "touch ran"})
    assert run() == {"first": "failed", "second": "passed"}
    assert Path("ran").exists()


def test_the_summary_shows_a_crash_long_before_the_end_of_the_output():
    write({"crash.py": "import ctypes\ndef read_null(): ctypes.string_at(0)\nread_null()"})
    define({"first": f"{sys.executable} -X faulthandler crash.py || seq 100; false"})
    shown = subprocess.run(RUN, capture_output=True, text=True).stdout.partition("### first: Python has crashed")[2]
    assert "Segmentation fault" in shown and "in read_null" in shown


def test_one_stage_can_be_chosen():
    define({"first": "false", "second": "true"})
    assert run("second") == {"second": "passed"}


def test_an_unknown_stage_is_refused_before_anything_runs():
    define({"first": "touch ran"})
    done = subprocess.run([*RUN, "first", "frist"], capture_output=True, text=True)
    assert done.returncode == 2 and "no stage or group 'frist'" in done.stderr
    assert not Path("ran").exists()


def test_a_stage_is_stopped_with_its_children_at_its_time_limit():
    define({"hangs": "sleep 600 & wait", "later": "true"}, limit_minutes=0.02)
    assert run() == {"hangs": "timed out", "later": "passed"}
    assert not [p for p in psutil.process_iter(["name", "cwd"]) if p.info == {"name": "sleep", "cwd": os.getcwd()}]


HANGERS = {
    "Python": (
        {"test_it.py": "import time\ndef test_hangs(): open('started', 'w').close(); time.sleep(600)"},
        SKIPPERS["a Python test"][1],
    ),
    "Go": (
        {
            "go.mod": "module it",
            "it_test.go": 'package it\nimport ("os"; "testing"; "time")\n'
            'func TestHangs(*testing.T) { os.WriteFile("started", nil, 0o600); time.Sleep(time.Hour) }',
        },
        SKIPPERS["Go"][1],
    ),
    "Node.js": (
        {
            "it.js": "require('node:test')('hangs', () => { require('fs').writeFileSync('started', '');"
            "return new Promise((done) => setTimeout(done, 600000)) })"
        },
        SKIPPERS["Node.js"][1],
    ),
    "an empty report": ({}, f"touch {REPORT}; echo >started; exec sleep 600"),
}


@pytest.mark.parametrize(("files", "recipe"), HANGERS.values(), ids=HANGERS)
def test_the_unfinished_tests_of_a_stopped_stage_have_not_failed(files, recipe):
    os.mkfifo("started")
    write(files)
    define({"hangs": recipe})
    with subprocess.Popen(RUN, stdout=subprocess.PIPE, text=True) as runner:
        Path("started").read_text()
        runner.send_signal(signal.SIGTERM)
        output = runner.communicate(timeout=120)[0]
    assert verdicts(output)["hangs"] == "interrupted"
    assert "were not run to their end" in output and "tests: 0 passed, 0 failed" in output, output


def test_a_signal_stops_the_run_and_leaves_a_table():
    os.mkfifo("started")
    define(
        {
            "hangs": f"""{sys.executable} -c 'import time; open("started", "w").close(); time.sleep(600)'""",
            "later": "true",
        }
    )
    with subprocess.Popen(RUN, stdout=subprocess.PIPE, text=True) as runner:
        Path("started").read_text()
        runner.send_signal(signal.SIGTERM)
        assert verdicts(runner.communicate(timeout=120)[0]) == {
            "hangs": "interrupted",
            "later": "not run",
            "all": "failed",
        }


def test_a_stage_does_not_inherit_an_ignored_signal():
    define({"suite": f"{sys.executable} -c 'import signal; assert signal.getsignal(signal.SIGHUP) == signal.SIG_DFL'"})
    assert run(command=["nohup", *RUN]) == {"suite": "passed"}


def test_the_background_runs_beside_the_suites_with_a_lower_priority():
    recipes = {"setup": "mkfifo pipe", "suite": "cat pipe >niceness", "lint": "nice >pipe"}
    define(recipes, setup='queue = "setup"', lint='queue = "background"')
    assert run() == dict.fromkeys(recipes, "passed")
    assert int(Path("niceness").read_text()) == min(os.nice(0) + 15, 19)


def test_background_stages_run_together_once_the_suites_have_finished():
    recipes = {
        "setup": "mkfifo pipe",
        "reader": "cat pipe",
        "writer": "test -e finished && echo >pipe",
        "suite": "touch finished",
    }
    define(
        recipes,
        setup='queue = "setup"',
        **dict.fromkeys(["reader", "writer"], 'queue = "background"'),
    )
    assert run() == dict.fromkeys(recipes, "passed")


def test_pairs_run_together_after_the_suites():
    recipes = {"setup": "true", "reader": "cat pipe", "writer": "test -p pipe && echo >pipe", "suite": "mkfifo pipe"}
    define(
        recipes,
        setup='queue = "setup"',
        **dict.fromkeys(["reader", "writer"], 'queue = "pairs"'),
    )
    assert run() == dict.fromkeys(recipes, "passed")


@pytest.mark.parametrize(("files", "recipe"), SKIPPERS.values(), ids=SKIPPERS)
def test_a_skip_fails_ci_until_it_is_listed(files, recipe):
    write(files)
    define({"suite": recipe})
    assert run("--strict-skips") == {"suite": "unlisted skips"}
    Path(".ci/allowed-skips.toml").write_text('[[skip]]\ntests = ["*tensor"]\nreasons = ["no torch"]')
    assert run("--strict-skips") == {"suite": "passed"}


@pytest.mark.parametrize("wrong", ["stages", "tests", "reasons"])
def test_an_entry_allows_only_its_own_stage_test_and_reason(wrong):
    define({"suite": SKIPPERS["a script"][1]})
    entry = {"stages": "suite", "tests": "*tensor", "reasons": "no torch", wrong: "another"}
    Path(".ci/allowed-skips.toml").write_text(
        "[[skip]]\n" + "".join(f'{key} = ["{value}"]\n' for key, value in entry.items())
    )
    assert run("--strict-skips") == {"suite": "unlisted skips"}
    assert run() == {"suite": "passed"}


@pytest.mark.parametrize(
    "report", ["", "<testsuites/>", '<testcase name="it"><failure/></testcase>'], ids=["empty", "no test", "a failure"]
)
def test_a_bad_report_fails_a_stage_that_exits_with_zero(report):
    define({"suite": f"echo '{report}' >{REPORT}"})
    assert run() == {"suite": "failed"}


def test_a_go_pattern_that_matches_no_test_fails_its_stage():
    write(SKIPPERS["Go"][0])
    define({"suite": f"gotestsum --junitfile {REPORT} -- -vet=off -run TestRenamed ."})
    assert run() == {"suite": "failed"}


@pytest.fixture
def _repository():
    shutil.copytree(ROOT / "tools/stages", "tools/stages", ignore=shutil.ignore_patterns(".*", "__*"))
    for script in (".ci/run", "tools/copy-sources.sh"):
        shutil.copy(ROOT / script, script)
    commit({".gitignore": "ignored\n__pycache__\n/bin\n", "deleted": ""})
    Path("deleted").unlink()
    write({"new": "", "ignored": ""})


@pytest.mark.usefixtures("_repository")
def test_ci_keeps_each_environment_until_its_own_pin_changes(tmp_path):
    log = tmp_path / "installed"
    define({"installs": "test ! -e .venv-a/built && touch .venv-a/built"})
    with open("Makefile", "a") as makefile:
        makefile.write(f"""SHELL := bash
include {ROOT}/tools/make/setup.mk
installs: .venv-a/dependencies .venv-b/dependencies
.venv-%/dependencies: %.txt
\t$(call install-once,true,mkdir -p $(@D); printf $* >>{log})
""")
    write({"a.txt": "a==1", "b.txt": "b==1"})

    def installed():
        log.write_text("")
        assert run(command=[".ci/run"]) == {"installs": "passed"}
        return log.read_text()

    assert installed() == "ab"
    os.utime("a.txt")
    assert installed() == ""
    write({"b.txt": "b==2"})
    os.utime("b.txt", (1e9, 1e9))
    assert installed() == "b"


@pytest.mark.usefixtures("_repository")
def test_ci_selects_and_resumes_in_its_copy():
    define({"unit": "true", "soak": "true"}, slow=["soak"], unit='reads = ["*.go"]')
    commit({})
    assert run("slow", command=[".ci/run"]) == {"soak": "passed"}
    assert run("--results", command=[".ci/run"]) == {"soak": "passed"}
    write({"main.go": ""})
    assert run("--since", "HEAD", command=[".ci/run"]) == {"unit": "passed"}


@pytest.mark.usefixtures("_repository")
def test_ci_runs_in_a_clean_copy_with_the_uncommitted_changes():
    define(
        {
            "looks": "test -e new -a ! -e deleted -a ! -e ignored -a ! -e left && git log main && touch left",
            "skips": SKIPPERS["a script"][1],
        }
    )
    assert run(command=[".ci/run"]) == {"looks": "passed", "skips": "unlisted skips"}
    assert run("looks", command=[".ci/run"]) == {"looks": "passed"}
    assert not Path("left").exists()


def test_a_tool_is_installed_once_for_each_pin_and_again_after_a_failure():
    def install(pin, source):
        Path("source").write_text(source)
        done = subprocess.run([ROOT / "tools/cached.sh", "tool", pin, 'grep -v broken source >"$PREFIX/tool"'])
        return None if done.returncode else Path(".bin/tool").read_text().strip()

    assert [install("1", "broken"), install("1", "a"), install("2", "b"), install("1", "c")] == [None, "a", "b", "a"]


def test_an_interrupted_installation_is_repeated_although_the_installer_reports_success():
    command = """trap "exit 0" INT; test -e resumed || kill -INT 0; touch "$PREFIX/tool" """

    def install():
        # A shell cannot handle a signal that was ignored when it started, as it is in a background job.
        return subprocess.run(
            [ROOT / "tools/cached.sh", "tool", "1", command],
            start_new_session=True,
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
        ).returncode

    interrupted = install()
    Path("resumed").touch()
    assert (interrupted, install(), Path(".bin/tool").exists()) == (130, 0, True)
