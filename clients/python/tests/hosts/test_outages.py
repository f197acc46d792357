"""Outages, stalls and restarts of hosts.

The clusters have the default lease unless a test says otherwise. ``-s`` shows the times to recover.
"""

from __future__ import annotations

import contextlib
import json
import subprocess
import time
from collections.abc import Iterator

import pytest
from support.eventually import eventually
from support.hosts import Host, Hosts

pytestmark = [pytest.mark.long(heavy=True), pytest.mark.timeout(300)]

_FLAGS = "--detach --cpus 1 --gpus 0 --store-bytes 256MiB"
_PID = "$(cat $(find .cache -name pid))"

_BUSY = """
import sys, threading, time, uuid
from concurrent.futures import ThreadPoolExecutor
import mobula

@mobula.remote(num_cpus=0, resources={"member": 0.1})
class Counter:
    calls = 0
    def add(self):
        self.calls += 1
        return self.calls
    def echo(self, value):
        return value
    def query(self):
        time.sleep(3)
        mobula.get_actor("idle")
        return [node["Alive"] for node in mobula.nodes()]
    def create(self):
        time.sleep(3)
        named = Counter.options(name=uuid.uuid4().hex).remote()
        return mobula.get(named.add.remote())

idle = Counter.options(name="idle").remote()
actors = [Counter.remote() for _ in range(4)]
mobula.get([actor.add.remote() for actor in [idle, *actors]])
large, over = bytes(range(256)) * 32768, threading.Event()
unread = idle.echo.remote(large)
mobula.wait([unread], fetch_local=False)

def repeat(check):
    calls = 1
    while not over.wait(0.1):
        calls += 1
        assert check(calls)

checks = [
    lambda calls: mobula.get(actors[0].add.remote()) == calls,
    lambda _: mobula.get(actors[1].echo.remote(large)) == large,
    lambda _: mobula.get(actors[2].query.remote()) == [True, True],
    lambda _: mobula.get(actors[3].create.remote()) == 1,
    lambda _: time.sleep(3) or mobula.get(unread) == large,
]
with ThreadPoolExecutor(len(checks)) as pool:
    running = [pool.submit(repeat, check) for check in checks]
    time.sleep(0.5)
    print("ready", flush=True)
    sys.stdin.read()
    over.set()
    for each in running:
        each.result()
assert mobula.get(idle.add.remote()) == 2
"""

# Each incarnation holds a lock in the shared directory, so the constructor fails if the previous incarnation still
# runs.
_RESTARTING = """
import fcntl, socket, sys
import mobula

@mobula.remote(resources={"member": 1}, max_restarts=1, max_task_retries=1)
class Single:
    def __init__(self, path):
        self.file = open(path, "w")
        fcntl.flock(self.file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    def host(self):
        return socket.gethostname()

actor = Single.remote(sys.argv[1] + "/lock")
assert mobula.get(actor.host.remote()) == "member"
print("ready", flush=True)
sys.stdin.read()
assert mobula.get(actor.host.remote()) == "spare"
"""


def up(head: Host, flags: str = "") -> str:
    """Starts the head, and returns the command that starts a member."""
    return (
        head.must(f"mobula up --listen {head.address} {_FLAGS} {flags}").splitlines()[-1]
        + f" {_FLAGS} --resource member=1"
    )


@contextlib.contextmanager
def driver(hosts: Hosts, host: Host, program: str) -> Iterator[None]:
    """Runs the block while a program waits for the end of its input. The program must then succeed."""
    host.write("project/main.py", program)
    command = [*host.prefix(MOBULA_ADDRESS="auto"), "python", "project/main.py", str(hosts.shared)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout and process.stdout.readline() == "ready\n"
            yield
            process.communicate(timeout=120)
            assert process.returncode == 0
        finally:
            process.kill()


def run_task_on_member(head: Host) -> None:
    task = 'mobula.remote(resources={"member": 1})(lambda: 1).remote()'
    head.must(f"MOBULA_ADDRESS=auto python -c 'import mobula; mobula.get({task}, timeout=90)'")


def states(host: Host) -> list[str]:
    return [node["state"] for node in json.loads(host.run("mobula list nodes --json").stdout or "{}").get("nodes", [])]


@pytest.mark.parametrize(
    ("name", "fault"), [("head", "cable"), ("head", "link"), ("member", "link"), ("head", "stall"), ("member", "stall")]
)
def test_actors_survive_twenty_seconds(hosts, name, fault):
    head = hosts.add("head")
    member = hosts.add("member")
    member.must(up(head))
    victim = hosts.added[name]
    with driver(hosts, head, _BUSY):
        if fault == "cable":
            victim.cable.pull()
            time.sleep(20)
            victim.cable.plug()
        elif fault == "link":
            victim.must("ip link set eth0 down; sleep 20; ip link set eth0 up", root=True)
        else:
            victim.must(f"kill -STOP {_PID}; sleep 20; kill -CONT {_PID}")
    assert member.must("grep -c 'node is ready' $(find .cache -name log)") == "1\n"


@pytest.mark.parametrize(("fault", "limit"), [("kill", 15), ("power cut", 50)])
def test_time_to_recover(hosts, fault, limit):
    head = hosts.add("head")
    member = hosts.add("member")
    join = up(head)
    member.must(join)
    with driver(hosts, head, _RESTARTING):
        hosts.add("spare").must(join)
        start = time.monotonic()
        if fault == "kill":
            member.must(f"kill -KILL {_PID}")
        else:
            member.power_off()
    seconds = time.monotonic() - start
    print(f"The actor answered on another host {seconds:.1f} s after the {fault}.")
    assert seconds < limit


def test_a_refused_connection_does_not_restart_an_actor_that_still_runs(hosts):
    head = hosts.add("head")
    member = hosts.add("member")
    join = up(head, "--lease 15s")
    member.must(join)
    with driver(hosts, head, _RESTARTING):
        spare = hosts.add("spare")
        spare.must(join)
        member.cable.pull()
        # It resets the member's connections, as a firewall would.
        spare.must(f"ip address add {member.address}/32 dev eth0", root=True)
        head.must("ip neighbour flush all", root=True)


def test_a_member_returns_after_an_outage_that_outlasts_its_lease(hosts):
    head = hosts.add("head")
    member = hosts.add("member")
    member.must(up(head, "--lease 5s"))
    for victim in head, member:
        victim.must("ip link set eth0 down", root=True)
        eventually(lambda: "dead" in states(head))
        victim.must("ip link set eth0 up", root=True)
        run_task_on_member(head)


@pytest.mark.parametrize("order", ["head", "member", "head member", "member head"])
def test_a_cluster_returns_after_a_power_cut(hosts, order):
    head = hosts.add("head")
    member = hosts.add("member")
    join = up(head)
    member.must(join)
    run_task_on_member(head)
    victims = [hosts.added[name] for name in order.split()]
    for host in victims:
        host.power_off()
    for host in victims:
        host.power_on()
        if host is head:
            assert up(head) == join
        else:
            member.must(join)
    run_task_on_member(head)


def test_three_servers_return_in_reverse_order(hosts):
    head, second, third, member = (hosts.add(name) for name in ("head", "second", "third", "member"))
    join = up(head)
    server = join.replace("--resource member=1", "--control")
    commands = {second: server, third: server, member: join}
    for host, command in commands.items():
        host.must(command)
    run_task_on_member(head)
    for host in hosts.added.values():
        host.power_off()
    for host, command in reversed(commands.items()):
        host.power_on()
        host.must(command)
    head.power_on()
    up(head)
    eventually(lambda: states(head) == ["alive"] * 4)
    run_task_on_member(head)
