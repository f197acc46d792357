"""Test hosts with limited links, and a cluster of Mobula or Ray on them."""

from __future__ import annotations

import contextlib
import secrets
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from beside_ray import offline
from sample import ROOT
from support.hosts import Host, hosts, unavailable

MB = 10**6
_PACKAGE = Path("clients/python/src/mobula")


@dataclass(frozen=True, slots=True)
class Setup:
    """The hosts of a run, and the size that the patterns send.

    Attributes:
        members: the number of hosts besides the head, on which the driver runs.
        rate: the bytes per second of each link in each direction.
        checkout: the checkout whose Python client runs. ``make python`` must have built it.
        binary: the program ``mobula``, if it is not that of the checkout.
    """

    members: int
    rate: float
    size: int
    part: int = MB // 2
    round_trip_ms: float = 0
    checkout: Path = ROOT
    binary: Path | None = None


@dataclass(frozen=True, slots=True)
class Lab:
    """A running cluster. ``variables`` are those with which its programs must start."""

    setup: Setup
    system: str
    head: Host
    members: list[Host]
    variables: dict[str, str]

    def start(self, host: Host, *command: str) -> subprocess.Popen[str]:
        """Starts a program on a host, with a pipe for its output."""
        words = [*host.prefix(**self.variables), *command]
        return subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)

    def must(self, host: Host, script: str) -> str:
        """Returns the output of a shell script that must succeed."""
        exports = "".join(f"export {name}='{value}'; " for name, value in self.variables.items())
        return host.must(exports + script, seconds=600)


@contextlib.contextmanager
def lab(setup: Setup, system: str) -> Iterator[Lab]:
    """Yields a cluster of Ray if the system is "Ray", and otherwise of Mobula. No host can reach another network."""
    if reason := unavailable() or ("" if shutil.which("tc") else "limited links need tc"):
        sys.exit(reason)
    binary = (setup.binary or setup.checkout / "bin/mobula").resolve()
    with tempfile.TemporaryDirectory(prefix="network-", dir="/tmp") as directory:
        code = Path(directory)
        _copy_code(setup.checkout, binary, code)
        with hosts(str(code / "bin/mobula"), [code]) as group:
            head, *members = (group.add(f"host{number:02}") for number in range(setup.members + 1))
            path = f"{code}/bin:/opt/mobula/bin:/usr/bin:/usr/sbin"
            started = Lab(setup, system, head, members, {"PYTHONPATH": str(code), "PATH": path})
            (_start_ray if system == "Ray" else _start_mobula)(started)
            for host in (head, *members):
                host.cable.limit(setup.rate)
                if setup.round_trip_ms:  # A round trip passes two cables in both directions.
                    host.cable.delay(setup.round_trip_ms / 4000)
            yield started


def _copy_code(checkout: Path, binary: Path, code: Path) -> None:
    """Combines the client of any checkout with this checkout's patterns, so that all versions do the same work.

    A build during the run does not change the copy.
    """
    without = shutil.ignore_patterns("_bin", "_network_bench")
    shutil.copytree(checkout / _PACKAGE, code / "mobula", ignore=without)
    shutil.copytree(ROOT / _PACKAGE / "_network_bench", code / "mobula/_network_bench")
    shutil.copytree(Path(__file__).parent, code / "network")
    (code / "bin").mkdir()
    shutil.copy(binary, code / "bin/mobula")
    subprocess.run([sys.executable, "-m", "compileall", "-q", code], check=True)
    subprocess.run(["chmod", "-R", "a+rX", code], check=True)


def _store_bytes(setup: Setup) -> int:
    """Returns room for a copy of the size for each member, which a client that shares no argument needs."""
    return max((setup.members + 4) * setup.size * 5 // 4, 200 * MB)


def _on_members(started: Lab, script: str) -> None:
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda host: started.must(host, script), started.members))


def _start_mobula(started: Lab) -> None:
    flags = f"--detach --store-bytes {_store_bytes(started.setup)}"
    join = started.must(started.head, f"mobula up {flags} --listen {started.head.address} --cpus 0").splitlines()[-1]
    _on_members(started, f"{join} {flags} --cpus 1")


def _start_ray(started: Lab) -> None:
    for host in (started.head, *started.members):
        variables = offline(host.path("."))
    del variables["HOME"], variables["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"]  # The nodes must use the hosts' addresses.
    started.variables.update(variables, MOBULA_RAY="0", RAY_worker_niceness="0", RAY_AUTH_TOKEN=secrets.token_hex(32))
    # Ray needs more than the 64 MiB of a host's /dev/shm.
    store_bytes = _store_bytes(started.setup)
    for host in (started.head, *started.members):
        host.must(f"mount -o remount,size={2 * store_bytes} /dev/shm", root=True)
    address = "$(ip -4 -brief address show eth0 | grep -o '10[.][.0-9]*')"
    start = f"ray start --object-store-memory {store_bytes} --node-ip-address {address}"
    to_log = ">ray.log 2>&1 || { cat ray.log; false; }"  # Ray's processes would keep a pipe open.
    started.must(started.head, f"{start} --head --num-cpus 0 --include-dashboard false {to_log}")
    _on_members(started, f"{start} --address {started.head.address}:6379 --num-cpus 1 {to_log}")
