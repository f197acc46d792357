"""Virtual environments with the wheel. uv creates them, and links their packages from its cache."""

from __future__ import annotations

import importlib.metadata
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from support.environments import locked

PROJECT = Path(__file__).resolve().parents[2]
ROOT = PROJECT.parents[1]
PROGRAMS = Path(__file__).with_name("programs")
MANIFEST = tomllib.loads((PROJECT / "pyproject.toml").read_text())
EXTRAS: dict[str, list[str]] = MANIFEST["project"]["optional-dependencies"]
LARGE_EXTRAS = ("delta", "iceberg", "kafka", "lance", "webdataset")
"""The extras whose packages are too large to install in every run of CI."""
NEEDED_BY_PROGRAM = {"iceberg": ["sqlalchemy"]}
"""What the program of an extra needs beside that extra."""


def same_versions(*names: str) -> list[str]:
    """Returns requirements for the versions that this process has."""
    return [f"{name}=={importlib.metadata.version(name)}" for name in names]


PYTEST = same_versions("pytest", "pytest-asyncio", "pytest-timeout", "pytest-xdist")


def pins() -> str:
    """Returns the versions that the libraries' tests use, as constraints, so that a new release of a package cannot
    fail CI.
    """
    return "\n".join(locked("libraries"))


def run(*command: str | Path, cwd: Path, **variables: str) -> str:
    """Runs a command that must succeed, and returns its output."""
    inherited = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("PYTEST_XDIST_", "MOBULA_BINARY", "MOBULA_PRELOAD"))
    }
    done = subprocess.run(
        command, cwd=cwd, env=inherited | variables, stdin=subprocess.DEVNULL, capture_output=True, text=True
    )
    assert done.returncode == 0, f"{command} has failed:\n{done.stdout[-20_000:]}{done.stderr[-8000:]}"
    return done.stdout


def copy_project(root: Path) -> Path:
    """Copies what a build needs if it is given the binary, and returns the copy of the project.

    A build writes into its source tree.
    """
    project = root / "clients" / "python"
    shutil.copytree(
        PROJECT, project, ignore=shutil.ignore_patterns("_bin", "*.so", "__pycache__", ".*", "dist", "tests")
    )
    for name in ("LICENSE", "cmd/mobula/main.go"):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, root / name)
    return project


def build_wheel(directory: Path, binary: str, python: str | Path = sys.executable) -> Path:
    """Builds the wheel into a directory."""
    run(
        python,
        "-m",
        "hatchling",
        "build",
        "-t",
        "wheel",
        "-d",
        directory,
        cwd=copy_project(directory / "source"),
        MOBULA_BUILD_BINARY=binary,
    )
    (wheel,) = directory.glob("*.whl")
    return wheel


class Environment:
    """A new virtual environment below a directory, with these arguments of ``uv pip install``."""

    def __init__(self, directory: Path, *requirements: str | Path, constraints: str = "") -> None:
        self.directory = directory
        self.python = directory / "venv" / "bin" / "python"
        (directory / "constraints.txt").write_text(constraints)
        run("uv", "venv", "--quiet", "--python", sys.executable, "venv", cwd=directory)
        run(
            "uv",
            "pip",
            "install",
            "--python",
            self.python,
            "--constraint",
            "constraints.txt",
            *requirements,
            cwd=directory,
        )

    def run(self, *arguments: str | Path, **variables: str) -> str:
        """Runs Python as in the activated environment."""
        path = f"{self.python.parent}{os.pathsep}{os.environ['PATH']}"
        return run(self.python, *arguments, cwd=self.directory, PATH=path, PYTHONDONTWRITEBYTECODE="", **variables)

    def run_program(self, extra: str) -> None:
        """Imports the modules that an extra, or "core", must make usable, and runs its program."""
        program = PROGRAMS / f"use_{extra}.py"
        assert program.exists(), f"the extra {extra} needs a program that uses it: write {program}"
        self.run(PROGRAMS / "import_modules.py", extra)
        self.run(program)

    def run_tests(self, *paths: str, flags: tuple[str, ...] = ()) -> None:
        """Runs tests of this project against the installed package and its binary."""
        package = Path(self.run("-c", "import mobula; print(mobula.__path__[0])").strip())
        assert package.is_relative_to(self.directory)
        jobs = min(len(os.sched_getaffinity(0)) + 1, 8)
        flags += (
            "-q",
            "-m",
            "",
            "-p",
            "no:cacheprovider",
            f"--numprocesses={jobs}",
            "--dist=loadfile",
        )
        if reports := os.environ.get("MOBULA_TEST_REPORTS"):
            flags += (f"--junitxml={reports}/{self.directory.name}",)
        print(
            self.run(
                "-m",
                "pytest",
                *flags,
                *(PROJECT / "tests" / path for path in paths),
                MOBULA_BINARY=str(package / "_bin" / "mobula"),
            )
        )
