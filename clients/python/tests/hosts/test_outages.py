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

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]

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


# The application "busy" has requests all the time, and "idle" gets its next request only after the outage. Each
# request has its own session, so that the load does not keep it away from the silent replica.
_SERVING = """
import contextlib, pathlib, socket, sys, threading, time, uuid
from urllib.request import Request, urlopen
from mobula import serve

ran = pathlib.Path(sys.argv[1])

@serve.deployment(num_replicas=2, max_replicas_per_node=1, max_ongoing_requests=100, ray_actor_options={"num_cpus": 0})
def where(request):
    (ran / (request if isinstance(request, str) else request.query_params["name"])).touch(exist_ok=False)
    return socket.gethostname()

url = serve.start(http_options={"port": 0}).root_url

def questions(app):
    handle = serve.run(where.bind(), name=app, route_prefix=f"/{app}")
    both = [
        lambda name: urlopen(Request(f"{url}/{app}?name={name}", headers={"x-session-id": name})).read().decode(),
        lambda name: handle.options(session_id=name).remote(name).result(),
    ]
    for ask in both:
        while len({ask(uuid.uuid4().hex) for _ in range(4)}) < 2:
            pass
    return both

def send(ask):
    record = {"sent": time.monotonic()}
    records.append(record)
    def run():
        with contextlib.suppress(Exception):
            record.update(host=ask(uuid.uuid4().hex), done=time.monotonic())
    threading.Thread(target=run, daemon=True).start()

def keep_busy():
    while not over.wait(0.05):
        for ask in busy:
            send(ask)

busy, idle, records, over = questions("busy"), questions("idle"), [], threading.Event()
sender = threading.Thread(target=keep_busy)
sender.start()
deadline = time.monotonic() + 120
while sum(record.get("host") == "member" for record in records) < 20:
    if time.monotonic() > deadline:
        over.set()
        sys.exit("the member's replica has not answered")
    time.sleep(0.05)
print("ready", flush=True)
sys.stdin.read()
outage = time.monotonic()
time.sleep(2)
for ask in idle * 4:
    send(ask)
time.sleep(2)
over.set()
sender.join()
late = [record for record in records if record["sent"] >= outage + 2]
while not all("host" in record for record in late) and time.monotonic() < outage + 20:  # The lease lasts longer.
    time.sleep(0.1)
assert {record.get("host") for record in late} == {"head"}
lost = [record["sent"] - outage for record in records if "host" not in record]
print(f"{len(lost)} of {len(records)} requests wait, the last from {max(lost, default=0):.2f} s", file=sys.stderr)
print(f"the longest of the later ones took {max(r['done'] - r['sent'] for r in late):.2f} s", file=sys.stderr)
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


def test_serve_stops_using_a_silent_replica_within_two_seconds(hosts: Hosts) -> None:
    head, member = hosts.add("head"), hosts.add("member")
    member.must(up(head))
    with driver(hosts, head, _SERVING):
        member.cable.pull()
