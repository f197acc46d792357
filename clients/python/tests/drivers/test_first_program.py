"""A new user's first programs run on any Python and kernel, and a worker that cannot start says why."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

import mobula

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="workers are forked on Linux only"),
    pytest.mark.usefixtures("binary"),
]

README = Path(__file__).resolve().parents[4] / "README.md"

# Makes the system calls of Linux 5.3 and later fail, for this process and all its descendants. Their numbers are the
# same on all architectures.
OLD_KERNEL = """
import ctypes, errno, struct
PIDFD_SEND_SIGNAL, PIDFD_OPEN = 424, 434
LOAD_NUMBER, JUMP_IF_AT_LEAST, RETURN, ALLOW, FAIL = 0x20, 0x35, 0x06, 0x7FFF0000, 0x00050000
steps = [(LOAD_NUMBER, 0, 0, 0), (JUMP_IF_AT_LEAST, 0, 1, PIDFD_SEND_SIGNAL), (RETURN, 0, 0, FAIL | errno.ENOSYS),
    (RETURN, 0, 0, ALLOW)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
PR_SET_NO_NEW_PRIVS, PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 38, 22, 2
libc = ctypes.CDLL(None, use_errno=True)
assert libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
assert libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, struct.pack("HP", len(steps), ctypes.addressof(code)), 0, 0) == 0
assert libc.syscall(PIDFD_OPEN, 1, 0) == -1 and ctypes.get_errno() == errno.ENOSYS
"""

# What the os module of a conda Python lacks.
CONDA = """
import os
for name in ("pidfd_open", "memfd_create"):
    vars(os).pop(name, None)
"""

WORK = """
import os, signal
import mobula, numpy as np

mobula.init(num_cpus=2)

@mobula.remote(max_restarts=1, max_task_retries=-1)
class Doubler:
    def double(self, x):
        return 2 * x
    def parent(self):
        return os.getppid()

@mobula.remote(max_retries=0)
def exit_with(code):
    os._exit(code)

actor = Doubler.remote()
print(mobula.get(actor.double.remote(mobula.put(np.ones(1 << 20)))).sum())
try:
    mobula.get(exit_with.remote(7))
except mobula.exceptions.WorkerCrashedError as e:
    print("code 7" in str(e))
zygote = mobula.get(actor.parent.remote())
os.kill(zygote, signal.SIGKILL)
while mobula.get(actor.parent.remote()) == zygote:
    pass
print(mobula.get(actor.double.remote(21)))
"""


def run(directory: Path, program: str, *, at_start: str = "") -> str:
    """Runs a program. The code at_start runs first in it, and in each Python that it starts."""
    (directory / "site").mkdir()
    (directory / "site" / "sitecustomize.py").write_text(textwrap.dedent(at_start))
    (directory / "program.py").write_text(program)
    path = os.pathsep.join(filter(None, [str(directory / "site"), os.environ.get("PYTHONPATH")]))
    done = subprocess.run(
        [sys.executable, "program.py"],
        cwd=directory,
        env=os.environ | {"PYTHONPATH": path},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_the_first_program_of_the_readme_runs(tmp_path: Path) -> None:
    program = re.findall(r"```python\n(.*?)```", README.read_text(), re.DOTALL)[0]
    assert run(tmp_path, program) == "[0, 1, 4, 9]\n"


def test_programs_run_on_a_python_without_pidfd_open_and_memfd_create(tmp_path: Path) -> None:
    assert run(tmp_path, WORK, at_start=CONDA) == "2097152.0\nTrue\n42\n"


@pytest.mark.long
def test_programs_run_on_a_kernel_without_pidfd_open(tmp_path: Path) -> None:
    assert run(tmp_path, OLD_KERNEL + WORK) == "2097152.0\nTrue\n42\n"


def test_shared_memory_is_created_without_the_function_of_the_c_library(monkeypatch: pytest.MonkeyPatch) -> None:
    from types import SimpleNamespace

    from mobula._session.store import memory

    monkeypatch.setattr(memory, "libc", SimpleNamespace(syscall=memory.libc.syscall))  # glibc before 2.27
    fd = memory.memfd_create("probe", 0)
    try:
        assert os.readlink(f"/proc/self/fd/{fd}").startswith("/memfd:probe")
    finally:
        os.close(fd)


def test_the_package_uses_no_function_that_this_python_lacks() -> None:
    import ast
    import importlib

    modules = {
        name: importlib.import_module(name)
        for name in ("errno", "fcntl", "mmap", "os", "resource", "select", "signal", "socket", "time")
    }
    lacking = set()
    for path in Path(mobula.__file__).parent.rglob("*.py"):
        text = path.read_text()
        if all(hasattr(modules[module], name) for module, name in re.findall(rf"\b({'|'.join(modules)})\.(\w+)", text)):
            continue  # Parsing takes much longer than this search.
        nodes = list(ast.walk(ast.parse(text)))
        imported = {
            alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names
        } & modules.keys()
        for node in nodes:
            if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id in imported:
                if not hasattr(modules[node.value.id], node.attr):
                    lacking.add(f"{path.name}: {node.value.id}.{node.attr}")
    assert not lacking


FAILS_IN = """
import os, sys

def descend(levels):
    if levels == 0:
        raise LookupError("the cause")
    (lambda: descend(levels - 1))()

def outermost_frame(*args):
    descend(8)

if "mobula._zygote" in sys.orig_argv:
    {}
"""


@pytest.mark.quick_cases("zygote forks")
@pytest.mark.parametrize(
    "sabotage",
    [
        pytest.param("import gc; gc.freeze = outermost_frame", id="zygote starts"),
        pytest.param("os.fork = outermost_frame", id="zygote forks"),
        pytest.param("import resource; resource.getrlimit = outermost_frame", id="worker starts"),
    ],
)
def test_the_error_of_a_worker_that_cannot_start_has_its_traceback(tmp_path: Path, sabotage: str) -> None:
    program = """
import mobula
mobula.init(num_cpus=1, log_to_driver=False)
try:
    mobula.get(mobula.remote(lambda: 1).remote())
except mobula.exceptions.WorkerStartError as e:
    print(e)
"""
    error = run(tmp_path, program, at_start=FAILS_IN.format(sabotage))
    assert re.search(
        r"Traceback \(most recent call last\):.*in outermost_frame.*LookupError: the cause", error, re.DOTALL
    ), error


@pytest.mark.needs("local driver")
def test_a_programs_own_node_has_the_version_of_its_binary(binary) -> None:
    program = """
import subprocess, sys, mobula
subprocess.run([sys.argv[1], "list", "nodes", "--address", mobula.init(num_cpus=1).address_info["session_dir"]],
    check=True)
"""
    nodes = subprocess.check_output([sys.executable, "-c", program, binary], text=True, timeout=120)
    assert subprocess.check_output([binary, "version"], text=True).split()[1] in nodes.split()
