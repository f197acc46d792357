"""The Makefile's help, its flags for Go, and its messages during a silent command."""

import os
import re
import subprocess

import pytest
from project import ROOT


def make(*arguments, **variables):
    return subprocess.check_output(["make", *arguments], cwd=ROOT, text=True, env=os.environ | variables)


def test_the_help_fits_on_one_screen_and_names_only_existing_targets():
    lines = make("help").splitlines()
    assert len(lines) < 24 and max(map(len, lines)) <= 80
    main, everything = (set(re.findall(r"^  make (\S+)", make(name), re.MULTILINE)) for name in ("help", "help-all"))
    assert "test" in main and main < everything


def test_make_itself_sets_no_variable_that_keeps_results_from_being_stored():
    show = "show: ; @PYTHONPATH=tools/stages python3 -c 'import records; print(records.changed_setting())'"
    assert make("--no-print-directory", "--eval", show, "show", "STAGES=tune-long", MAKEFLAGS="") == "None\n"


def test_go_gets_the_flags_of_the_wheel_and_keeps_those_of_the_user():
    show = "show: ; @go env CGO_ENABLED GOFLAGS; $(call default-go) go env GOFLAGS"
    output = make("--eval", show, "show", GOFLAGS="-mod=mod", CGO_ENABLED="1")
    assert [line.strip() for line in output.splitlines()] == ["0", "-mod=mod -trimpath", "-mod=mod"]


def test_the_commands_of_the_readme_set_no_flag_that_makes_go_compile_again():
    commands = make("--dry-run", "demo", "test")
    assert "gotestsum" in commands
    assert not re.findall(r"-gcflags|-tags|-race|-cover\b|CGO_ENABLED=", commands)


@pytest.mark.parametrize("environment", [".venv-libraries", ".venv-docs"])
def test_an_environment_without_pins_for_an_old_python_is_refused(environment, tmp_path):
    (tmp_path / "sitecustomize.py").write_text("import sys; sys.version_info = (3, 11, 0)")
    # Without the flag, make could install uv into this test's cache, and link the checkout to it.
    command = [
        "make",
        "--old-file=.bin/uv.built",
        f"{environment}/dependencies",
        f"PYTHON=PYTHONPATH={tmp_path} python3",
    ]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120)
    assert done.returncode != 0
    assert f"needs Python {(ROOT / '.python-version').read_text().strip()}" in done.stderr


def test_a_silent_command_is_reported_until_it_exits():
    command = [ROOT / "tools/progress.sh", "0.01", "compiling", "sh", "-c", "read status; echo done; exit $status"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as child:
        for _ in range(2):
            assert re.fullmatch(r"\.\.\. compiling \(\d+:\d\d\)\n", child.stderr.readline())
        assert child.communicate("3\n", timeout=120)[0] == "done\n"
    assert child.returncode == 3


def test_a_quick_command_gets_no_message_and_its_pipes_close_at_once():
    done = subprocess.run([ROOT / "tools/progress.sh", "600", "compiling", "true"], capture_output=True, timeout=120)
    assert (done.returncode, done.stdout, done.stderr) == (0, b"", b"")
