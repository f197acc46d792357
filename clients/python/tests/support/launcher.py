"""Makes a plain ``pytest`` work in a checkout, whichever Python it belongs to.

pytest then runs `make python`, and restarts itself in .venv with the binary that was just built. The make targets have
already done both, and set MOBULA_BINARY.
"""

from __future__ import annotations

import importlib.util
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NoReturn

import pytest

_TESTS = Path(__file__).resolve().parents[1]
_ROOT = _TESTS.parents[2]


def is_needed(config: pytest.Config) -> bool:
    """Reports whether this run lacks the tests' configuration, a current binary or the package."""
    if not (_ROOT / "Makefile").exists() or config.getoption("help") or os.environ.get("CONFORMANCE_BACKEND") == "ray":
        return False
    names_no_tests = not config.getoption("file_or_dir")
    if names_no_tests and config.rootpath.resolve() == _ROOT:
        return True
    return "MOBULA_BINARY" not in os.environ and (names_no_tests or importlib.util.find_spec("mobula") is None)


def restart(config: pytest.Config) -> NoReturn:
    """Replaces this process with the pytest of .venv.

    If the arguments name no tests, it runs the quick tests in parallel.
    """
    if capture := config.pluginmanager.getplugin("capturemanager"):
        capture.stop_global_capturing()  # It has replaced the standard input.
    _build()
    arguments = list(config.invocation_params.args)
    if not config.getoption("file_or_dir"):
        arguments = ["--numprocesses=auto", "--dist=loadfile", "--no-loadscope-reorder", str(_TESTS), *arguments]
    # tools/make/setup.mk says why the tests run without these two variables.
    env = {
        name: value for name, value in os.environ.items() if name not in ("PYTHONDONTWRITEBYTECODE", "PYTHONUNBUFFERED")
    }
    env.setdefault("MOBULA_BINARY", str(_ROOT / "bin" / "mobula"))
    env["PATH"] = f"{_ROOT / '.bin'}{os.pathsep}{env['PATH']}"
    python = str(_ROOT / ".venv" / "bin" / "python")
    os.execve(python, [python, "-P", "-m", "pytest", *arguments], env)


def _build() -> None:
    if missing := [program for program in ("make", "go") if not shutil.which(program)]:
        raise pytest.UsageError(
            f"the tests need {' and '.join(missing)} on PATH. CONTRIBUTING.md lists what they need."
        )
    print("==> make python: the tests run in .venv", file=sys.stderr, flush=True)
    if subprocess.run(["make", "python"], cwd=_ROOT, stdout=sys.stderr).returncode:
        raise pytest.UsageError(
            "`make python` could not prepare .venv and bin/mobula. CONTRIBUTING.md lists what it needs."
        )
