"""Keeps Kubernetes from changing the kernel settings of the whole machine, and checks that it has not.

Namespaces do not cover most of /proc/sys. A kubelet sets six values there, among them that the machine reboots after a
kernel panic.
"""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

from .layout import STATE

# A kubelet with protectKernelDefaults writes none of these settings, but it starts only if it reads these values.
KUBELET_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}
# The kernel changes the first two by itself. Reading the third makes it do work.
NOT_COMPARED = ("ns_last_pid", "perf_event_max_sample_rate", "stat_refresh")


def protect() -> None:
    """Makes /proc/sys read-only in this mount namespace.

    It also shows the kubelet ordinary files with the values that it wants.

    /proc/sys/net stays writable, because it has the settings of the network namespace.
    """
    subprocess.run(["mount", "--bind", "/proc/sys/net", "/proc/sys/net"], check=True)
    subprocess.run(["mount", "--rbind", "/proc/sys", "/proc/sys"], check=True)
    subprocess.run(["mount", "--options", "remount,bind,ro", "/proc/sys"], check=True)
    for name, value in KUBELET_SETTINGS.items():
        file = STATE / name.replace("/", ".")
        file.write_text(f"{value}\n")
        subprocess.run(["mount", "--bind", "--read-only", file, f"/proc/sys/{name}"], check=True)


@contextlib.contextmanager
def unchanged() -> Iterator[None]:
    """Fails if a setting of the machine has another value after the block than before it."""
    before = _settings()
    try:
        yield
    finally:
        after = _settings()
        # The settings of a network interface come and go with it.
        changed = [
            f"{path}: {before[path]!r} became {after[path]!r}"
            for path in before
            if after.get(path, before[path]) != before[path]
        ]
        if changed:
            raise SystemExit("\n".join(["Kernel settings of this machine have changed:", *changed]))
        print(f"==> the machine's {len(before)} kernel settings are unchanged", flush=True)


def _settings() -> dict[Path, bytes]:
    """Returns every setting that can be both written and read."""
    values = {}
    for path in [*Path("/proc/sys").rglob("*"), *Path("/sys/module").glob("*/parameters/*")]:
        with contextlib.suppress(OSError):
            if path.is_file() and path.stat().st_mode & 0o200 and path.name not in NOT_COMPARED:
                values[path] = path.read_bytes()
    return values
