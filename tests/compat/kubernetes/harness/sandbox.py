"""Creates the namespaces and the cgroup of a cluster, runs commands in them, and removes them."""

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from . import kernel
from .layout import ENVIRONMENT, LOGS
from .waiting import wait_for

# This file has the id of the process that holds the namespaces.
PID_FILE = LOGS / "pid"


@contextlib.contextmanager
def running() -> Iterator[subprocess.Popen[bytes]]:
    """Runs a cluster for the duration of the block.

    It yields the process that holds the namespaces, once the node is ready.
    """
    if _holder() is not None:
        raise SystemExit("A cluster of this checkout is already running. Stop it, or use it with `exec`.")
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True)
    # If this process is killed, the kernel kills unshare, then init, and with init all other processes of the PID
    # namespace.
    unshare = [
        "setpriv",
        "--pdeathsig",
        "KILL",
        "unshare",
        "--fork",
        "--kill-child",
        "--mount-proc",
        "--propagation",
        "private",
    ]
    namespaces = ["--cgroup", "--ipc", "--mount", "--net", "--pid", "--uts"]
    with kernel.unchanged(), _cgroup() as group:
        holder = subprocess.Popen(
            [*unshare, *namespaces, sys.executable, "-m", "harness.init"],
            cwd=Path(__file__).parent.parent,
            env=ENVIRONMENT,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            start_new_session=True,
            preexec_fn=lambda: (group / "cgroup.procs").write_text("0"),
        )
        with holder:
            try:
                PID_FILE.write_text(str(holder.pid))
                assert holder.stdout is not None
                if holder.stdout.readline() != b"ready\n":
                    raise SystemExit(f"Kubernetes did not start. Its logs are in {LOGS}.")
                yield holder
            finally:
                holder.kill()
                PID_FILE.unlink(missing_ok=True)


def execute(command: list[str]) -> int:
    """Runs a command in the namespaces of the running cluster, and returns its exit status."""
    pid = _holder()
    if pid is None:
        raise SystemExit("No cluster of this checkout is running. Start one with `up`.")
    nsenter = [
        "nsenter",
        f"--target={pid}",
        "--ipc",
        "--mount",
        "--net",
        "--uts",
        f"--pid=/proc/{pid}/ns/pid_for_children",
    ]
    passed_on = {name: os.environ[name] for name in ("TERM", "PYTEST_ADDOPTS") if name in os.environ}
    return subprocess.call([*nsenter, "env", f"--chdir={Path.cwd()}", *command], env=ENVIRONMENT | passed_on)


def _holder() -> int | None:
    try:
        pid = int(PID_FILE.read_text())
        return pid if b"harness.init" in Path(f"/proc/{pid}/cmdline").read_bytes() else None
    except FileNotFoundError:
        return None


@contextlib.contextmanager
def _cgroup() -> Iterator[Path]:
    """Creates a cgroup below this process's own.

    Afterwards it kills all processes in the cgroup, and removes it with its children.
    """
    mounts = [
        fields[1] for fields in map(str.split, Path("/proc/mounts").read_text().splitlines()) if fields[2] == "cgroup2"
    ]
    if not mounts:
        raise SystemExit("The Kubernetes tests need a mounted cgroup2 file system.")
    own = Path("/proc/self/cgroup").read_text().rpartition("0::/")[2].strip()
    group = Path(mounts[0], own, f"mobula-kubernetes-{os.getpid()}")
    group.mkdir()
    try:
        yield group
    finally:
        (group / "cgroup.kill").write_text("1")
        wait_for("all processes have exited", lambda: "populated 0" in (group / "cgroup.events").read_text())
        for directory, _, _ in os.walk(group, topdown=False):
            os.rmdir(directory)
