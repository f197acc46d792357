"""The package as users get it: what importing costs, what a wheel and a source distribution hold, the command."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import zipfile
from pathlib import Path

import pytest
from support.measuring import needs_a_bare_interpreter

import mobula
from mobula import _version

PROJECT = Path(__file__).parents[2]
# The aim is 150 ms on a machine of two cores; the suite may share it with others.
IMPORT_S = 0.15
IMPORT_MODULES = 150
IMPORT_CALLS = 80_000
# With an empty Go cache, a build from source takes two CPU minutes, and other tests run beside it.
BUILD_S = 600


def python(*args: str, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, *args], capture_output=True, text=True, timeout=100, env={**os.environ, **environment}
    )


def build(project: Path, target: str, out: Path, **environment: str) -> Path:
    done = subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", target, "-d", str(out)],
        cwd=project, capture_output=True, text=True, timeout=BUILD_S, env={**os.environ, **environment},
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    (made,) = out.iterdir()
    return made


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A copy of the project in a checkout whose Go sources are a stand-in."""
    copy = tmp_path / "repo" / "clients" / "python"
    ignore = shutil.ignore_patterns("_bin", "__pycache__", ".*_cache", "dist")
    shutil.copytree(PROJECT, copy, ignore=ignore)
    for name in ("LICENSE", "go.mod", "cmd/mobula/main.go"):
        file = tmp_path / "repo" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    return copy


def test_import_does_little_work() -> None:
    """Counts modules and calls, which unlike times do not depend on the machine's load."""
    program = """
import sys
if sys.version_info >= (3, 14):  # Python itself loads this module for every NamedTuple.
    import annotationlib
before, calls = len(sys.modules), []
sys.setprofile(lambda frame, event, _: event in ("call", "c_call") and calls.append(None))
import mobula
loaded = list(sys.modules.values())[before:]
print(sum(isinstance(module, type(sys)) for module in loaded), len(calls))  # 3.11 also lists two classes of typing.
"""
    python("-c", "import mobula")  # writes the bytecode
    modules, calls = map(int, python("-c", program).stdout.split())
    assert modules < IMPORT_MODULES and calls < IMPORT_CALLS


@pytest.mark.long
def test_import_is_quick() -> None:
    def seconds(program: str) -> float:
        """Of CPU time, which other programs of a busy machine change little."""
        before = os.times()
        assert python("-c", program).returncode == 0
        after = os.times()
        return after.children_user + after.children_system - before.children_user - before.children_system

    python("-c", "import mobula")  # writes the bytecode
    costs = [seconds("import mobula") - seconds("pass") for _ in range(5)]
    assert min(costs) < IMPORT_S


@needs_a_bare_interpreter
def test_import_brings_in_no_heavy_module() -> None:
    heavy = [
        "asyncio",
        "concurrent.futures.thread",
        "multiprocessing",
        "numpy",
        "pandas",
        "pyarrow",
        "torch",
        "opentelemetry",
        "ray",
    ]
    done = python("-c", f"import sys, mobula; print([m for m in {heavy} if m in sys.modules])")
    assert done.stdout.strip() == "[]", done.stderr


def test_every_public_name_is_there() -> None:
    missing = [name for name in mobula.__all__ if not hasattr(mobula, name)]
    assert missing == []
    assert mobula.__version__ == _version.__version__


def test_dir_lists_the_public_names_that_are_imported_on_first_use() -> None:
    done = python("-c", "import mobula; print(sorted(set(mobula.__all__) - set(dir(mobula))))")
    assert done.stdout.strip() == "[]", done.stderr


def can_compile() -> bool:
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")
    return shutil.which(compiler[0]) is not None and Path(sysconfig.get_path("include"), "Python.h").is_file()


@pytest.mark.long(ci=True)
def test_wheel_carries_the_binary_and_the_extension_and_runs_on_later_pythons(project: Path, tmp_path: Path) -> None:
    binary = tmp_path / "mobula"
    binary.write_bytes(b"\x7fELF of a test")
    (tmp_path / "out").mkdir()
    wheel = build(
        project,
        "wheel",
        tmp_path / "out",
        MOBULA_BUILD_BINARY=str(binary),
        MOBULA_BUILD_PLATFORM="manylinux_2_17_x86_64",
    )
    tag = f"cp3{sys.version_info.minor}-abi3" if can_compile() else "py3-none"
    assert wheel.name == f"mobula-{_version.__version__}-{tag}-manylinux_2_17_x86_64.whl"
    with zipfile.ZipFile(wheel) as files:
        names = set(files.namelist())
        carried = files.getinfo("mobula/_bin/mobula")
    assert carried.external_attr >> 16 & 0o111 == 0o111
    assert {"mobula/py.typed", "mobula/_gen/session_pb2.pyi", "mobula/ray/__init__.py", "mobula/_wire/pure.py"} <= names
    assert ("mobula/_fast.abi3.so" in names) == can_compile()
    assert not [name for name in names if name.startswith("mobula/_c/") or name.endswith(".new")]
    assert not [name for name in names if "test_" in Path(name).name and "ray/" not in name]


@pytest.mark.long(ci=True)
def test_wheel_that_is_built_without_a_compiler_is_pure_python_and_says_so(project: Path, tmp_path: Path) -> None:
    (project / "src" / "mobula" / "_fast.abi3.so").write_bytes(b"of an earlier build")
    done = subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(tmp_path / "out")],
        cwd=project,
        capture_output=True,
        text=True,
        timeout=100,
        env={
            **os.environ,
            "CC": "no-such-compiler",
            "MOBULA_BUILD_BINARY": "/bin/true",
            "MOBULA_BUILD_PLATFORM": "linux_x86_64",
        },
    )
    assert done.returncode == 0, done.stderr
    assert (done.stdout + done.stderr).count("without its extension in C") == 1
    (wheel,) = (tmp_path / "out").iterdir()
    assert wheel.name == f"mobula-{_version.__version__}-py3-none-linux_x86_64.whl"
    with zipfile.ZipFile(wheel) as files:
        assert "mobula/_fast.abi3.so" not in files.namelist()


@pytest.mark.long(ci=True)
def test_build_fails_if_the_compiler_for_the_wheels_platform_fails(project: Path, tmp_path: Path) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(tmp_path / "out")],
        cwd=project,
        capture_output=True,
        text=True,
        timeout=100,
        env={
            **os.environ,
            "MOBULA_BUILD_CC": "false",
            "MOBULA_BUILD_BINARY": "/bin/true",
            "MOBULA_BUILD_PLATFORM": "linux_aarch64",
        },
    )
    assert done.returncode != 0
    assert "the extension cannot be built" in done.stderr


@pytest.mark.long(ci=True)
def test_a_slow_build_tells_the_terminal_although_its_output_is_hidden(project: Path, tmp_path: Path) -> None:
    tools = project.parents[1] / "tools"
    tools.mkdir()
    (tools / "version.sh").write_text("echo v1")
    # This compiler fails when the user presses Enter.
    (tools / "go").write_text("#!/bin/sh\nread line </dev/tty; exit 1")
    (tools / "go").chmod(0o755)
    hidden = shlex.join([sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(tmp_path / "out")])
    terminal = [sys.executable, "-c", "import pty, sys; pty.spawn(['sh', '-c', sys.argv[1]])", f"{hidden} >log 2>&1"]
    env = {**os.environ, "PATH": f"{tools}{os.pathsep}{os.environ['PATH']}", "MOBULA_BUILD_BINARY": ""}
    with subprocess.Popen(terminal, cwd=project, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as user:
        assert user.stdout is not None
        try:
            assert any(b"compiling the runtime" in line for line in user.stdout)
        finally:
            user.communicate(b"\n")


def test_build_without_go_says_what_to_do(project: Path, tmp_path: Path) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(tmp_path / "out")],
        cwd=project, capture_output=True, text=True, timeout=100, env={"PATH": str(tmp_path)},
    )  # fmt: skip
    assert done.returncode != 0
    assert "Go toolchain" in done.stderr


@pytest.mark.long(ci=True)
@pytest.mark.timeout(2 * BUILD_S)
def test_source_distribution_builds_a_working_wheel(tmp_path: Path) -> None:
    (tmp_path / "sdist").mkdir()
    (tmp_path / "wheel").mkdir()
    archive = build(PROJECT, "sdist", tmp_path / "sdist")
    with tarfile.open(archive) as files:
        files.extractall(tmp_path, filter="data")
    unpacked = tmp_path / archive.name.removesuffix(".tar.gz")
    assert not (unpacked / "src" / "mobula" / "_bin").exists()
    assert not list((unpacked / "src" / "mobula").glob("*.so"))
    wheel = build(unpacked, "wheel", tmp_path / "wheel")
    with zipfile.ZipFile(wheel) as files:
        files.extractall(tmp_path / "installed")
    binary = tmp_path / "installed" / "mobula" / "_bin" / "mobula"
    binary.chmod(0o755)
    said = subprocess.run([binary, "version"], capture_output=True, text=True, timeout=60)
    assert said.stdout.startswith(f"mobula v{_version.__version__}+source.")


def test_command_is_the_binary(tmp_path: Path) -> None:
    fake = tmp_path / "fake"
    fake.write_text('#!/bin/sh\necho "$0 $*"\n')
    fake.chmod(0o755)
    done = python("-m", "mobula", "status", "--json", MOBULA_BINARY=str(fake))
    assert done.stdout == f"{fake} status --json\n"
