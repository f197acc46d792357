"""examples/ledger on three servers, under kills, partitions, power cuts and new releases.

``make hosts-test`` runs it.
"""

from __future__ import annotations

import json
import random
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually
from support.hosts import Host, Hosts

pytestmark = [pytest.mark.long, pytest.mark.timeout(1100)]

_ROOT = Path(__file__).resolve().parents[4]
_FLAGS = "--detach --cpus 1 --gpus 0 --store-bytes 256MiB --lease 5s"
_KINDS = ("worker", "node", "cable", "power", "power of the creator")
_ROUNDS = 10


def wait(condition: Callable[[], Any], what: str) -> Any:
    return eventually(condition, what, seconds=120, pause=0.2)


def build(package: str, to: Path, release: str = "") -> None:
    subprocess.run(
        ["go", "build", "-C", _ROOT, f"-ldflags=-s -w -X main.release={release}", "-o", to, package], check=True
    )


class Service:
    """Three servers that each serve the ledger, and a host with its clients."""

    def __init__(self, hosts: Hosts) -> None:
        self.programs = hosts.shared
        self.servers = [hosts.add(f"server{i}", loses_writes=True) for i in range(3)]
        self.creator = first = self.servers[0]
        up = f"mobula up --listen {first.address} {_FLAGS}"
        join = f"{first.must(up).splitlines()[-1]} {_FLAGS} --control"
        self._commands = {first: up} | dict.fromkeys(self.servers[1:], join)
        for host in self.servers[1:]:
            host.must(join)
        self.await_all()
        self.deploy(first, "1")
        for host in self.servers:
            self.serve(host)
        urls = [f"http://{host.address}:8000" for host in self.servers]
        command = [*hosts.add("clients").prefix(), str(self.programs / "clients"), *urls]
        self.clients = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def serve(self, host: Host) -> None:
        """Keeps the first release's HTTP server running, as a service manager would."""
        loop = f"while true; do {self.programs}/1 -listen {host.address}:8000 serve; sleep 0.5; done"
        host.must(f"setsid bash -c '{loop}' >>serve.log 2>&1 &")

    def deploy(self, host: Host, release: str) -> None:
        """Replaces the release. A fault can make an attempt fail, and the earlier release then continues."""

        def attempt() -> bool:
            done = host.run(f"{self.programs}/{release} deploy")
            print(done.stdout + done.stderr, end="")
            return done.returncode == 0

        wait(attempt, f"the deployment of release {release}")
        self.creator = host

    def start(self, host: Host) -> None:
        """Starts the node of a host, unless it runs. A node that has lost its lease may have exited."""
        host.run(self._commands[host])

    def power_on(self, host: Host) -> None:
        host.power_on()
        self.start(host)
        self.serve(host)

    def await_all(self) -> None:
        def vote(host: Host) -> bool:
            done = host.run("mobula controlplane servers")
            if done.returncode:
                self.start(host)
            return done.stdout.count("voting") == len(self.servers)

        wait(lambda: all(map(vote, self.servers)), "three voters")

    def find_actor(self) -> tuple[Host, int]:
        """Returns the host and the process of the ledger."""

        def find() -> tuple[Host, int] | None:
            ask = self.servers[0].must
            nodes = {node["node_id"]: node["address"] for node in json.loads(ask("mobula list nodes --json"))["nodes"]}
            for actor in json.loads(ask("mobula list actors --json"))["actors"]:
                if actor["state"] == "alive":
                    address = nodes[actor["node_id"]].partition(":")[0]
                    return next(host for host in self.servers if host.address == address), actor["pid"]
            return None

        host, pid = wait(find, "a live ledger")
        return host, pid

    def await_transfers(self, release: str) -> None:
        def answered() -> int:
            assert self.clients.stdin
            assert self.clients.stdout
            print(release, file=self.clients.stdin, flush=True)
            return int(self.clients.stdout.readline())

        before = answered()
        wait(lambda: answered() >= before + 10, f"transfers by release {release}")


def begin_fault(service: Service, kind: str, victim: Host, worker: int) -> Callable[[], None]:
    """Begins a fault, and returns what ends it."""
    if kind == "worker":
        victim.run(f"kill -9 {worker}")  # A replacement may have ended it.
        return lambda: None
    if kind == "node":
        victim.must("kill -9 $(cat $(find .cache -name pid))")
        return lambda: service.start(victim)
    if kind == "cable":
        victim.cable.pull()
        return victim.cable.plug
    victim.power_off()
    return lambda: service.power_on(victim)


def test_the_ledger_is_linearizable_through_fifty_faults_and_a_restart_of_all_nodes(hosts: Hosts) -> None:
    for release in "12":
        build("./examples/ledger", hosts.shared / release, release)
    build("./tests/framework/ledgercheck/cmd/ledgercheck", hosts.shared / "clients")
    service, chance, release = Service(hosts), random.Random(1), "1"
    service.await_transfers(release)
    with ThreadPoolExecutor(len(service.servers)) as pool:
        for _ in range(_ROUNDS):
            for position, kind in enumerate(chance.sample(_KINDS, len(_KINDS))):
                host, worker = service.find_actor()
                victim = service.creator if kind == "power of the creator" else host
                print(f"The fault is: {kind}, on {victim.name}. The ledger is on {host.name}.", flush=True)
                deployed = None
                if position == 0:
                    release = "2" if release == "1" else "1"
                    other = chance.choice([server for server in service.servers if server is not victim])
                    deployed = pool.submit(service.deploy, other, release)
                end_fault = begin_fault(service, kind, victim, worker)
                if deployed:
                    deployed.result()
                service.await_transfers(release)
                end_fault()
                service.await_all()
        for host in service.servers:
            host.power_off()
        list(pool.map(service.power_on, service.servers))
    service.await_transfers(release)
    print(service.clients.communicate(timeout=400)[0])
    assert service.clients.returncode == 0
