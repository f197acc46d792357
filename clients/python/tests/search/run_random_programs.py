"""Runs a range of seeds: ``python -m search.run_random_programs FIRST COUNT``.

Run it in the folder of the tests. MOBULA_BINARY names the program of the nodes.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from random_programs.cluster import SERVERS, TIMEOUT_S, Cluster
from random_programs.driver import VARIABLES
from random_programs.network import UNSHARE, Loopback, Routed, namespaces_available
from random_programs.on_hosts import HostCluster
from random_programs.program import FAULTS, HOST_FAULTS, OPERATIONS, OPTIONAL, generate
from random_programs.rounds import RoundFailed, run_round
from random_programs.steps import HOME, SLOTS
from support.hosts import unavailable

_SLOTS = (SERVERS[0], HOME, *SLOTS)
_ROUNDS_PER_JOB = 5


def main() -> int:
    """Starts one process for each cluster, in namespaces if the system allows them. Returns the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("first", type=int, help="the first seed")
    parser.add_argument("count", type=int, help="the number of seeds")
    parser.add_argument("--clusters", type=int, default=1, help="how many clusters share the seeds")
    parser.add_argument(
        "--without",
        nargs="+",
        default=[],
        choices=[*OPERATIONS, *FAULTS | HOST_FAULTS, *OPTIONAL],
        help="what the programs leave out",
    )
    parser.add_argument("--patience", type=float, default=TIMEOUT_S, help="the seconds after which a step has hung")
    parser.add_argument(
        "--hosts", action="store_true", help="use separate hosts, with pulled cables, power cuts and delay"
    )
    parser.add_argument("--share", type=int, help=argparse.SUPPRESS)
    parser.add_argument("--routed", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.hosts and (reason := unavailable()):
        parser.error(reason)
    if options.share is not None:
        seeds = range(options.first, options.first + options.count)[options.share :: options.clusters]
        if options.hosts:
            return _run(seeds, None, options.without, options.patience)
        if options.routed:
            return _run(seeds, Routed(_SLOTS), options.without, options.patience)
        return _run(seeds, Loopback(_SLOTS), [*options.without, "partition"], options.patience)
    command = [sys.executable, "-m", __spec__.name, *sys.argv[1:]]
    if not options.hosts and namespaces_available():
        command = [*UNSHARE, *command, "--routed"]
    elif not options.hosts:
        print("The system allows no network namespaces, so the programs have no partitions.")
    processes = [subprocess.Popen([*command, f"--share={share}"]) for share in range(options.clusters)]
    return int(any([process.wait() for process in processes]))


def _run(seeds: range, network: Loopback | None, without: list[str], patience: float) -> int:
    """Runs the seeds on one cluster, which has separate hosts if there is no network.

    After a failure it keeps the logs, and starts again.
    """
    remaining = list(seeds)
    status = 0
    while remaining:
        directory = Path(tempfile.mkdtemp(prefix="mobula-random-", dir="/tmp"))
        os.environ |= {"XDG_STATE_HOME": str(directory), "MOBULA_LEASE": "5s", **VARIABLES}
        binaries = dict.fromkeys(_SLOTS, os.environ["MOBULA_BINARY"])
        cluster = Cluster(directory, network, binaries) if network else HostCluster(directory, binaries)
        try:
            while remaining:
                seed = remaining.pop(0)
                start = time.monotonic()
                steps = generate(seed, without, FAULTS if network else HOST_FAULTS)
                outcomes = run_round(
                    cluster, f"seed {seed}", steps, last=len(remaining) % _ROUNDS_PER_JOB == 0, patience=patience
                )
                print(f"seed {seed} passed in {time.monotonic() - start:.1f} s: {dict(outcomes)}", flush=True)
        except RoundFailed as failure:
            print(f"{failure}\nThe logs of seed {seed} are in {directory}.\n", flush=True)
            status = 1
            continue
        finally:
            cluster.close()
        shutil.rmtree(directory, ignore_errors=True)  # Workers that are dying may still write their logs.
    return status


if __name__ == "__main__":
    sys.exit(main())
