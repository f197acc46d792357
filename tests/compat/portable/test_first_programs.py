"""The first programs of the manual run on the portable back end. `make portable-smoke-test` builds it first."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
BINARY = ROOT / "bin/portable/mobula"
WITHOUT_LINUX = [ROOT / "tests/compat/portable/without_linux.py"] if sys.platform == "linux" else []

# Each program also passes a value that needs the object store.
LARGE = {
    "python": """
data = bytes(range(251)) * 9000
assert mobula.get(add.options(num_cpus=mobula.cluster_resources()["CPU"]).remote(mobula.put(data), data)) == data * 2
""",
    "js": """
const data = Array.from({ length: 400000 }, (_, i) => i).join();
if ((await mobula.get(add.remote(await mobula.put(data),
    data))) !== data + data) throw new Error("the value has changed");
""",
}


def run(*command: str | Path, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
    env = os.environ | {"MOBULA_BINARY": str(BINARY), "MOBULA_PYTHON": sys.executable}
    return subprocess.run([*WITHOUT_LINUX, *command], cwd=cwd, env=env, capture_output=True, text=True, timeout=300)


@pytest.mark.parametrize(
    ("language", "interpreter", "file"), [("python", sys.executable, "hello.py"), ("js", "node", "main.mjs")], ids=LARGE
)
def test_the_first_program_runs(tmp_path: Path, language: str, interpreter: str, file: str) -> None:
    program = re.findall(rf"```{language}\n(.*?)```", (ROOT / "docs/start/first-program.md").read_text(), re.DOTALL)[0]
    (tmp_path / file).write_text(program + LARGE[language])
    (tmp_path / "node_modules").mkdir()
    (tmp_path / "node_modules/mobula").symlink_to(ROOT / "clients/typescript")
    done = run(interpreter, file, cwd=tmp_path)
    assert (done.returncode, done.stdout) == (0, "25\n"), done.stderr


def test_the_first_go_program_runs() -> None:
    done = run(BINARY.with_name("hello"))
    assert (done.returncode, done.stdout) == (0, "25\n"), done.stderr


def test_the_report_of_the_dashboard_is_written(tmp_path: Path) -> None:
    script = (
        '"$0" up --detach --dir "$1" && export MOBULA_ADDRESS="$1" && "$2" && "$0" report --output report.html '
        '&& "$0" down'
    )
    with tempfile.TemporaryDirectory() as directory:
        done = run("sh", "-c", script, BINARY, directory, BINARY.with_name("hello"), cwd=tmp_path)
    assert done.returncode == 0 and (tmp_path / "report.html").stat().st_size, done.stderr


def test_the_dashboard_serves_its_page_and_its_api() -> None:
    with tempfile.TemporaryDirectory() as directory:
        done = run(sys.executable, Path(__file__).with_name("read_dashboard.py"), BINARY, directory)
    assert done.returncode == 0, done.stderr


def test_the_benchmark_reports_no_memory_that_it_cannot_measure() -> None:
    done = run(sys.executable, "-m", "mobula.bench", "--only", "PSS")
    assert (done.returncode, done.stdout) == (0, "") and "needs Linux" in done.stderr, done.stderr


def test_a_checkpoint_is_flushed_with_the_call_of_this_system(tmp_path: Path) -> None:
    program = """
import sys
from mobula._library_api import disk
commands = []
sys.addaudithook(lambda event, args: commands.append(args[1]) if event == "fcntl.fcntl" else None)
disk.sync(sys.argv[1:])
print(*commands)
"""
    (tmp_path / "manifest").write_text("content")
    done = run(sys.executable, "-c", program, tmp_path / "manifest", tmp_path)
    # 51 is F_FULLFSYNC.
    assert (done.returncode, done.stdout.split()) == (0, ["51", "51"] if sys.platform == "darwin" else []), done.stderr


def test_doctor_says_that_a_node_serves_one_machine() -> None:
    assert "serves one machine" in " ".join(run(BINARY, "doctor").stdout.split())


@pytest.mark.skipif(not WITHOUT_LINUX, reason="only Linux has features to hide")
@pytest.mark.parametrize(
    ("code", "error"),
    [
        ("open('/proc/self/maps')", "Permission"),
        ("os.listdir('/proc/1/fd')", "No such file"),
        ("os.waitid(0, 0, os.WEXITED)", "not implemented"),
    ],
)
def test_the_features_of_linux_are_missing(code: str, error: str) -> None:
    done = run(sys.executable, "-c", f"import os; {code}")
    assert done.returncode == 1 and error in done.stderr and "Traceback" in done.stderr


def test_tools_are_installed_with_the_commands_of_macos(tmp_path: Path) -> None:
    for name in "bash ln mkdir perl rm shasum touch uname".split():
        (tmp_path / name).symlink_to(shutil.which(name) or name)
    env = {"PATH": str(tmp_path), "HOME": str(tmp_path)}
    subprocess.run([ROOT / "tools/cached.sh", "tool", "", 'touch "$PREFIX/tool"'], cwd=tmp_path, env=env, check=True)
    assert (tmp_path / ".bin/tool").exists()
