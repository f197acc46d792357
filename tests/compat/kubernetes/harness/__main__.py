"""Runs commands against a real Kubernetes on this machine. Run it as root, in tests/compat/kubernetes.

python -m harness run COMMAND...   starts a cluster, runs the command in its namespaces, and removes the cluster
python -m harness up               starts a cluster, and keeps it until Ctrl-C or SIGTERM
python -m harness exec COMMAND...  runs a command, such as pytest, kubectl or bash, in the namespaces of that cluster
"""

import os
import signal
import sys
import time

from . import install, sandbox

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def main() -> int | str | None:
    if os.geteuid() != 0:
        return "The Kubernetes tests need root, to create namespaces and run containers."
    match sys.argv[1:]:
        case ["exec", *command] if command:
            return sandbox.execute(command)
        case ["run", *command] if command:
            return with_cluster(command)
        case ["up"]:
            return with_cluster(None)
        case _:
            return __doc__


def with_cluster(command: list[str] | None) -> int:
    """Runs a command in a new cluster. Without a command, it waits until the cluster fails."""
    install.install()
    for number in STOP_SIGNALS:
        signal.signal(number, stop)
    started = time.monotonic()
    with sandbox.running() as holder:
        print(f"==> Kubernetes is ready after {time.monotonic() - started:.0f} s", flush=True)
        return sandbox.execute(command) if command else holder.wait()


def stop(number: int, _frame: object) -> None:
    """Exits through the clean-up, which a second signal must not interrupt."""
    for other in STOP_SIGNALS:
        signal.signal(other, signal.SIG_IGN)
    sys.exit(128 + number)


sys.exit(main())
