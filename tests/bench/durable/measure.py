"""The calls of a durable actor, and transactions of PostgreSQL that are equally durable.

Both systems run at the same time and are measured in turn, so a change of the machine's speed affects both.
"""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Generator
from pathlib import Path

from sample import BUILT, QUICK, ROOT, main, record
from support.eventually import eventually
from support.nodes import Node, loopback_host, nodes

ROUNDS = 1 if QUICK else 3
SECONDS = 1 if QUICK else 2
MANY_CALLERS = 64
ROWS = {"PostgreSQL": "0", "PostgreSQL, a row per caller": ":client_id"}


@contextlib.contextmanager
def mobula_on(servers: int) -> Generator[Path]:
    """Starts servers whose directories are on a disk, and yields the directory of the first."""
    with nodes(str(ROOT / "bin" / "mobula"), on_disk=True) as group:
        first = group.start("server0", "up", "--listen", loopback_host())
        for i in range(1, servers):
            group.start(f"server{i}", *first.join_arguments(), "--control", "--listen", loopback_host(), "--cpus=0")
        eventually(lambda: first.must("controlplane", "servers").count("voting") == servers, "the votes of all servers")
        yield first.directory


class Postgres:
    """The servers of one PostgreSQL cluster. They listen on sockets in one directory."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def run(self, program: str, *arguments: str) -> str:
        # PostgreSQL refuses to run as root, so root gets another user id in a new namespace.
        prefix = ["unshare", "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []
        command = [*prefix, (ROOT / ".bin" / "initdb").resolve().with_name(program), *arguments]
        variables = {"PATH": os.defpath, "PGHOST": str(self.directory), "PGUSER": "bench", "PGDATABASE": "postgres"}
        return subprocess.run(
            command, env=variables, cwd=self.directory, check=True, stdout=subprocess.PIPE, text=True
        ).stdout

    def query(self, sql: str) -> str:
        return self.run("psql", "--no-psqlrc", "--tuples-only", "--command", sql).strip()

    def rate(self, callers: int, row: str) -> float:
        """Returns the transactions per second of callers that add to a row."""
        script = self.directory / "add.sql"
        script.write_text(f"UPDATE counters SET count = count + 1 WHERE id = {row} RETURNING count")
        flags = ["--no-vacuum", "--protocol=prepared", f"--client={callers}", f"--time={SECONDS}", f"--file={script}"]
        return float(re.findall(r"tps = ([\d.]+)", self.run("pgbench", *flags))[0])


@contextlib.contextmanager
def postgres_on(servers: int) -> Generator[Postgres]:
    """Starts a primary and its standbys. A commit waits for the disks of a majority of them."""
    with tempfile.TemporaryDirectory(prefix="postgres-") as directory, contextlib.ExitStack() as stack:
        postgres = Postgres(Path(directory))
        postgres.run("initdb", "--auth=trust", "--username=bench", "--no-sync", "0")
        for i in range(servers):
            if i:
                postgres.run(
                    "pg_basebackup", f"--pgdata={i}", "--write-recovery-conf", "--checkpoint=fast", "--no-sync"
                )
            options = f"-k {directory} -p {5432 + i} -c listen_addresses="
            postgres.run("pg_ctl", "start", f"--pgdata={i}", f"--log={i}.log", f"--options={options}")
            stack.callback(postgres.run, "pg_ctl", "stop", f"--pgdata={i}", "--mode=immediate")
        postgres.query("CREATE TABLE counters (id int PRIMARY KEY, count bigint)")
        postgres.query(f"INSERT INTO counters SELECT generate_series(0, {MANY_CALLERS}), 0")
        if servers > 1:
            postgres.query(f"ALTER SYSTEM SET synchronous_standby_names = 'ANY {servers // 2} (*)'")
            postgres.query("SELECT pg_reload_conf()")
            standbys = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
            eventually(lambda: int(postgres.query(standbys)) == servers - 1, "the standbys")
        yield postgres


def measure(count: str) -> None:
    """Records the mean time of one caller's calls, and the rate of many callers."""
    case = f"servers: {count}"
    with mobula_on(int(count)) as node, postgres_on(int(count)) as postgres:
        os.sync()

        def calls(callers: int) -> float:
            return float(subprocess.check_output([BUILT / "durable", node, str(callers), f"{SECONDS}s"]))

        for _ in range(ROUNDS):
            record("latency", case, "µs", 1e6 / calls(1))
            record("latency", case, "µs", 1e6 / postgres.rate(1, "0"), column="PostgreSQL")
            record("rate", case, "/s", calls(MANY_CALLERS))
            for column, row in ROWS.items():
                record("rate", case, "/s", postgres.rate(MANY_CALLERS, row), column=column)


def scale(actors: str, size: str) -> None:
    """Records how long it takes to create many actors on one node, and to get them back after the loss of that node."""
    count, case = int(actors) // (100 if QUICK else 1), f"{int(actors):,} actors of {int(size):,} bytes"
    with nodes(str(ROOT / "bin" / "mobula"), on_disk=True) as group:
        server = group.start("server", "up", "--listen", loopback_host(), "--store-bytes=2GiB")
        member = group.start("member", *server.join_arguments(), "--store-bytes=2GiB")

        def visit(node: Node, first: int, end: int, calls: int) -> float:
            arguments = [node.directory, str(first), str(end), size, str(calls)]
            return float(subprocess.check_output([BUILT / "durable", "carts", *arguments]))

        record("scale", case, "s", visit(member, 0, count, 1), column="create all")
        lost = time.perf_counter()
        member.kill()
        visit(server, count - 1, count, 2)
        record("scale", case, "s", time.perf_counter() - lost, column="first answer after the loss")
        visit(server, 0, count - 1, 2)
        record("scale", case, "s", time.perf_counter() - lost, column="all answers after the loss")


if __name__ == "__main__":
    main(measure, scale)
