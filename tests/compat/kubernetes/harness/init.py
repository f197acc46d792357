"""The first process in the namespaces.

It prepares them, starts Kubernetes, prints "ready", and then reaps processes until it is killed.
"""

import os
import socket
import subprocess
import sys

from . import components, kernel
from .layout import LOGS, NODE_IP, NODE_NAME, SERVICE_NETWORK, STATE


def main() -> None:
    if os.getpid() != 1:
        sys.exit("This module changes mounts and routes, so only `python -m harness` may start it.")
    socket.sethostname(NODE_NAME)
    isolate_files()
    kernel.protect()
    create_network()
    programs = components.start()
    print("ready", flush=True)
    while True:
        pid, status = os.wait()
        if pid in programs:
            sys.exit(
                f"{programs[pid]} has exited with status {os.waitstatus_to_exitcode(status)}. Its log is in {LOGS}."
            )


def isolate_files() -> None:
    """Hides the directories into which Kubernetes writes, and mounts the /sys of the new namespaces."""
    run("mount", "--types", "tmpfs", "tmpfs", "/run")
    run("mount", "--types", "tmpfs", "tmpfs", "/var/lib")
    run("mount", "--bind", str(LOGS), "/var/log")
    run("mount", "--types", "sysfs", "--read-only", "sysfs", "/sys")
    run("mount", "--types", "cgroup2", "cgroup2", "/sys/fs/cgroup")
    STATE.mkdir()
    (STATE / "resolv.conf").write_text(f"nameserver {NODE_IP}\n")
    resolver = os.path.realpath("/etc/resolv.conf")
    if resolver.startswith("/run/"):  # systemd-resolved keeps the file there.
        os.makedirs(os.path.dirname(resolver), exist_ok=True)
        os.mknod(resolver)
    run("mount", "--bind", str(STATE / "resolv.conf"), resolver)
    # The kubelet needs shared mounts. unshare has made them private first, so they are shared only with the containers.
    run("mount", "--make-rshared", "/")


def create_network() -> None:
    """Creates the bridge of the pods. The node has no default route."""
    run("ip", "link", "set", "lo", "up")
    # A bridge without a hardware address of its own changes it when pods come and go.
    run("ip", "link", "add", "cni0", "address", "02:00:00:00:00:01", "type", "bridge")
    run("ip", "address", "add", f"{NODE_IP}/24", "dev", "cni0")
    run("ip", "link", "set", "cni0", "up")
    run("ip", "route", "add", SERVICE_NETWORK, "dev", "cni0")


def run(*command: str) -> None:
    subprocess.run(command, check=True)


if __name__ == "__main__":
    main()
