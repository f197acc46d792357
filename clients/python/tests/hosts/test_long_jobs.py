"""Submissions on three servers with a lease of ten seconds, under partitions and power cuts.

``make hosts-test`` runs them.
"""

from __future__ import annotations

import contextlib
import json
import random
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from support.eventually import eventually
from support.hosts import Host, Hosts

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

_FLAGS = "--detach --cpus 1 --gpus 0 --store-bytes 256MiB"
_BEYOND_A_LINK_S = 30  # A link that carries no packets has closed by then.
_ON_A_MEMBER = """--entrypoint-resources '{"member": 1}'"""


class Cluster:
    """Three servers with HTTP ports, some members, and one submission."""

    def __init__(self, hosts: Hosts, members: int, lease: str = "10s") -> None:
        self.servers = [hosts.add(f"server{i}") for i in range(3)]
        self.members = [hosts.add(f"member{i}") for i in range(members)]
        first = self.servers[0]
        up = f"mobula up --listen {first.address} --lease {lease} {_FLAGS}"
        join = f"{first.must(up).splitlines()[-1]} {_FLAGS}"
        self._commands = dict.fromkeys(self.servers[1:], f"{join} --control --lease {lease} --dashboard-port 8265")
        self._commands |= dict.fromkeys(self.members, f"{join} --resource member=1")
        for host, command in self._commands.items():
            host.must(command)
        self._commands[first] = up
        self._absent: Host | None = None
        wait(lambda: first.run("mobula controlplane servers").stdout.count("voting") == 3, "three voters")

    def ask(self, command: str) -> str:
        """Returns the output of a command on a server that has no fault."""
        server = next(host for host in self.servers if host is not self._absent)
        return str(wait(lambda: server.run(f"mobula {command}").stdout, command))

    def details(self) -> Any:
        return json.loads(self.ask("submission status --json job"))

    def alive(self) -> dict[str, Host]:
        """Returns the hosts of the live nodes, by the ids of the nodes."""
        nodes = [node for node in json.loads(self.ask("list nodes --json"))["nodes"] if node["state"] == "alive"]
        return {
            node["node_id"]: host
            for node in nodes
            for host in self._commands
            if node["address"].startswith(f"{host.address}:")
        }

    def finish(self) -> Any:
        wait(lambda: self.details()["end_time"], "the end of the submission")
        assert self.details()["status"] == "SUCCEEDED", self.ask("submission logs job")
        return self.details()

    @contextlib.contextmanager
    def without(self, host: Host, fault: str) -> Iterator[None]:
        """Runs the block while a host lacks its "power" or its "cable"."""
        self._absent = host
        (host.power_off if fault == "power" else host.cable.pull)()
        yield
        if fault == "power":
            host.power_on()
            host.must(self._commands[host])
        else:
            host.cable.plug()
        wait(lambda: len(self.alive()) == len(self._commands), "the return of the host")
        self._absent = None


def wait(condition: Callable[[], Any], what: str) -> Any:
    return eventually(condition, what, seconds=120, pause=0.5)


@contextlib.contextmanager
def separated(one: Host, other: Host) -> Iterator[None]:
    """Drops the packets between two hosts. Both still reach all others."""
    for source, target in (one, other), (other, one):
        source.must(f"ip neighbour replace {target.address} lladdr 02:00:00:00:ff:ff dev eth0 nud permanent", root=True)
    yield
    for source, target in (one, other), (other, one):
        source.must(f"ip neighbour delete {target.address} dev eth0", root=True)


# An attempt holds a lock as long as any of its processes runs, so it notices an earlier attempt that still runs.
_LOCKING = """
cd "$1"
exec 9>lock
flock -n 9 || echo overlap >>starts
echo $MOBULA_SUBMISSION_ATTEMPT | tee -a starts
trap '' TERM
setsid sleep 1000 &
until test -e finish; do sleep 0.5; done
"""


def submit_locking(hosts: Hosts, server: Host, flags: str) -> None:
    server.write("project/run.sh", _LOCKING)
    server.must(
        f"mobula submit --no-wait --submission-id job --working-dir project {flags} -- sh run.sh {hosts.shared}"
    )


def await_attempt(cluster: Cluster, attempt: int) -> tuple[Host, Host]:
    """Waits until that attempt or a later one runs under a live owner.

    Returns the hosts of the owner and of the entrypoint.
    """

    def find() -> tuple[Host, Host] | None:
        details = cluster.details()
        alive = cluster.alive()
        assert not details["end_time"], details
        owner = alive.get(details["owner_node_id"])
        runner = alive.get(details["driver_node_id"])
        return (owner, runner) if owner and runner and details["attempt"] >= attempt else None

    owner, runner = wait(find, f"attempt {attempt}")
    return owner, runner


def await_takeover(cluster: Cluster, old: Host) -> None:
    wait(lambda: await_attempt(cluster, 1)[0] is not old, "another owner")


@pytest.mark.parametrize(
    ("seed", "flags"), [(1, ""), (2, _ON_A_MEMBER), (3, _ON_A_MEMBER)], ids=["server", "member", "member again"]
)
def test_two_attempts_never_run_at_once(hosts, seed, flags):
    cluster = Cluster(hosts, members=2 if flags else 0)
    chance = random.Random(seed)
    attempt = 1
    submit_locking(hosts, cluster.servers[seed % 3], f"--max-retries 9 {flags}")
    faults = [("runner", "cable"), ("runner", "power"), ("owner", "cable"), *([("owner", "power")] if flags else [])]
    chance.shuffle(faults)
    starts = hosts.shared / "starts"

    def await_start() -> tuple[Host, Host]:
        """An attempt counts as running before its script has written anything."""
        found = await_attempt(cluster, attempt)
        wait(lambda: starts.exists() and str(attempt) in starts.read_text().split(), f"the line of attempt {attempt}")
        return found

    if flags:
        with separated(*await_start()):  # Both nodes keep their leases, so the attempt continues.
            time.sleep(_BEYOND_A_LINK_S)
        assert cluster.details()["attempt"] == attempt
    for role, fault in faults:
        print(f"In attempt {attempt}, the {role} loses its {fault}.")
        owner, runner = await_start()
        victim = owner if role == "owner" else runner
        with cluster.without(victim, fault):
            attempt += victim is runner
            await_attempt(cluster, attempt)
            await_takeover(cluster, victim)
    (hosts.shared / "finish").touch()
    assert cluster.finish()["attempt"] == attempt
    assert starts.read_text().split() == [str(n + 1) for n in range(attempt)]


def test_an_owner_that_returns_within_its_lease_leaves_the_submission_to_its_successor(hosts):
    cluster = Cluster(hosts, members=1, lease="5m")
    submit_locking(hosts, cluster.servers[1], _ON_A_MEMBER)
    owner, _ = await_attempt(cluster, 1)
    with cluster.without(owner, "cable"):
        await_takeover(cluster, owner)
        assert cluster.ask("submission logs job") == "1\n"
    wait(lambda: owner.run("mobula submission logs job").stdout == "1\n", "the log through the first owner")
    (hosts.shared / "finish").touch()
    assert cluster.finish()["attempt"] == 1


_FILES = 50
_ROWS = 20

# The file "allowed" says how far the pipeline may get, so that it has work left at each power cut.
_PIPELINE = """
import pathlib, sys, time
import mobula.data
from mobula.data.checkpoint import CheckpointConfig

shared = sys.argv[1]

def square(row):
    while row["id"] >= int(pathlib.Path(shared, "allowed").read_text() or 0):
        time.sleep(0.2)
    with open(f"{shared}/calls", "a") as calls:
        calls.write(".")
    return {"id": row["id"], "square": row["id"] ** 2}

mobula.data.DataContext.get_current().checkpoint_config = CheckpointConfig("id", f"{shared}/checkpoint")
read = mobula.data.read_parquet(f"{shared}/in", override_num_blocks=int(sys.argv[2]))
read.map(square).write_parquet(f"{shared}/out")
"""


def test_a_pipeline_has_the_right_output_although_each_host_loses_power(hosts):
    import pyarrow as pa
    import pyarrow.parquet as pq

    cluster = Cluster(hosts, members=1)
    shared = hosts.shared
    total = _FILES * _ROWS
    (shared / "in").mkdir()
    for i in range(_FILES):
        pq.write_table(pa.table({"id": range(i * _ROWS, (i + 1) * _ROWS)}), shared / "in" / f"{i:02}.parquet")

    def advance(rows: int) -> None:
        before = len(list(shared.glob("checkpoint/*/*.record")))
        (shared / "allowed").write_text(str(rows))
        wait(
            lambda: len(list(shared.glob("checkpoint/*/*.record"))) > before or cluster.details()["end_time"],
            "the next commit",
        )
        assert not cluster.details()["end_time"], cluster.ask("submission logs job")

    (shared / "allowed").write_text("0")
    cluster.servers[0].write("project/main.py", _PIPELINE)
    cluster.servers[0].must(
        "mobula submit --no-wait --submission-id job --max-retries 4 --working-dir project -- python main.py "
        f"{shared} {_FILES}"
    )
    for turn, host in enumerate([*cluster.servers, *cluster.members], 1):
        advance(total * turn // 5)
        with cluster.without(host, "power"):
            wait(lambda: len(cluster.alive()) == 3, "the death of the node")
            await_attempt(cluster, 1)
    (shared / "allowed").write_text(str(total))
    attempts = cluster.finish()["attempt"]
    calls = (shared / "calls").stat().st_size
    print(f"{attempts} attempts called the function {calls} times for {total} rows.")
    assert pq.read_table(shared / "out").sort_by("id").to_pylist() == [{"id": i, "square": i * i} for i in range(total)]
    assert attempts > 1 and calls < 1.5 * total
