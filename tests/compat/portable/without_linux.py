#!/usr/bin/env python3
"""Runs a command without the features of Linux that macOS lacks: ``without_linux.py COMMAND...``.

The command selects the portable back end, in Python and in all Go programs that it builds. /sys is empty. /proc has no
other process, and no file of /proc/self can be read. Its links remain, because Go and Node.js find their executables
there, and /dev/fd leads there. Tests watch processes through another mount of /proc, which MOBULA_TEST_PROC names. All
processes are killed when the command exits.

It needs Linux 5.19 with Landlock, and either root or user namespaces.
"""

from __future__ import annotations

import ctypes
import errno
import os
import struct
import subprocess
import sys

TEST_PROC = "/proc/for-tests"
REFUSED = {  # the numbers on amd64 and arm64
    "close_range": (436, 436),
    "fadvise64": (221, 223),
    "fallocate": (285, 47),
    "memfd_create": (319, 279),
    "mremap": (25, 216),
    "pidfd_open": (434, 434),
    "pidfd_send_signal": (424, 424),
    "prctl": (157, 167),
    "process_vm_readv": (310, 270),
    "sched_setscheduler": (144, 119),
    "sync_file_range": (277, 84),
    "vmsplice": (278, 75),
    "waitid": (247, 95),
}

libc = ctypes.CDLL(None, use_errno=True)


def checked(result: int, what: str) -> int:
    if result < 0:
        sys.exit(f"without_linux.py: {what}: {os.strerror(ctypes.get_errno())}")
    return result


def hide_proc() -> None:
    for kind, place in ("tmpfs", "/sys"), ("tmpfs", "/proc"), ("proc", "/proc/.links"), ("proc", TEST_PROC):
        os.makedirs(place, exist_ok=True)
        checked(libc.mount(b"none", place.encode(), kind.encode(), 0, None), f"mount {place}")
    os.symlink(".links/self", "/proc/self")
    create_ruleset = 444
    add_rule = 445
    restrict_self = 446
    path_beneath = 1
    rights = 1 << 2 | 1 << 13  # reading files, and moving them, which Landlock always restricts
    rules = checked(libc.syscall(create_ruleset, struct.pack("Q", rights), 8, 0), "create the rules of Landlock")
    for place in [TEST_PROC, *(entry.path for entry in os.scandir("/") if entry.is_dir() and entry.name != "proc")]:
        checked(
            libc.syscall(add_rule, rules, path_beneath, struct.pack("=Qi", rights, os.open(place, os.O_PATH)), 0),
            f"allow {place}",
        )
    checked(libc.syscall(restrict_self, rules, 0), "apply the rules of Landlock")


def refuse_system_calls() -> None:
    load_number = 0x20
    jump_if_equal = 0x15
    finish = 0x06
    allow = 0x7FFF0000
    fail = 0x00050000
    column = ["x86_64", "aarch64"].index(os.uname().machine)
    steps = [(load_number, 0, 0, 0)]
    for name, numbers in REFUSED.items():
        error = errno.EPERM if name == "fallocate" else errno.ENOSYS  # Go's linker fails after ENOSYS.
        steps += [(jump_if_equal, 0, 1, numbers[column]), (finish, 0, 0, fail | error)]
    steps.append((finish, 0, 0, allow))
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    set_seccomp = 22
    mode_filter = 2
    checked(
        libc.prctl(set_seccomp, mode_filter, struct.pack("HP", len(steps), ctypes.addressof(code)), 0, 0),
        "install the seccomp filter",
    )


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    if sys.argv[1] != "--inside":
        user = ["--map-root-user"] if os.getuid() else []
        os.execvp(
            "unshare",
            ["unshare", *user, "--mount", "--pid", "--kill-child", sys.executable, __file__, "--inside", *sys.argv[1:]],
        )
    if os.getpid() != 1:
        sys.exit("without_linux.py: --inside is only for its own namespaces")
    hide_proc()
    refuse_system_calls()
    os.environ.update(
        MOBULA_PORTABLE="1", MOBULA_TEST_PROC=TEST_PROC, GOFLAGS=os.environ.get("GOFLAGS", "") + " -tags=portable"
    )
    command = subprocess.Popen(sys.argv[2:])
    while (exited := os.wait())[0] != command.pid:  # The first process of a namespace also reaps the orphans.
        pass
    sys.exit(os.waitstatus_to_exitcode(exited[1]))


if __name__ == "__main__":
    main()
