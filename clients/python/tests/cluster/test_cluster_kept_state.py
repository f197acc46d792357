"""The state of a detached durable actor outlives the times in which no node can run the actor."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
import zipfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually
from support.nodes import Node, Nodes, nodes

import mobula
from mobula import exceptions

RELEASE = """
import sys
import mobula

@mobula.remote(durable=True, max_restarts=-1, max_task_retries=-1, lifetime="detached", name="account")
class Account:
    balance = 0

    def deposit(self, amount):
        self.balance += amount - FEE
        return self.balance

    def __checkpoint__(self):
        return self.balance

    def __restore__(self, balance):
        self.balance = balance

mobula.init(sys.argv[1], namespace="bank")
print(mobula.get(Account.options(OPTIONS).remote().deposit.remote(100), timeout=100))
"""


def deploy(node: Node, options: str = "", *, fee: int = 0, python: Path | str = sys.executable) -> Any:
    program = RELEASE.replace("FEE", str(fee)).replace("OPTIONS", options)
    done = subprocess.run(
        [python, "-c", program, node.directory], capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stderr
    return done


def listed(node: Node) -> Any:
    return next(row for row in node.query("list", "actors")["actors"] if row["name"] == "account")


@pytest.fixture
def group(binary: str) -> Iterator[Nodes]:
    mobula.shutdown()
    with nodes(binary) as started:
        yield started
        mobula.shutdown()


def test_the_warning_about_other_code_advises_a_replacement(group: Nodes) -> None:
    node = group.start("node", "up")
    deploy(node)
    warning = deploy(node, "get_if_exists=True", fee=1).stderr
    assert "the option replace" in warning
    assert "kill" not in warning


@pytest.mark.parametrize("remedy", ["the interpreter returns", "a new release", "a kill"])
def test_an_actor_that_every_node_has_declined(group: Nodes, tmp_path: Path, remedy: str) -> None:
    server = group.start("server", "up", "--listen", "127.0.0.1", env={"PATH": "/nonexistent"})
    member = group.start("member", *server.join_arguments())
    (environment := tmp_path / "environment").symlink_to(sys.prefix)
    assert deploy(member, python=environment / "bin" / "python").stdout == "100\n"
    environment.unlink()
    member.kill()
    eventually(lambda: "this node cannot restart it" in server.log(), "the server's refusal")
    if remedy == "the interpreter returns":
        environment.symlink_to(sys.prefix)
        assert deploy(server, "get_if_exists=True").stdout == "200\n"
    elif remedy == "a new release":
        assert deploy(server, "replace=True", fee=1).stdout == "199\n"
    else:
        server.must("kill", listed(server)["actor_id"])
        assert deploy(server).stdout == "100\n"


def test_code_that_has_lost_its_checkpoint_methods(group: Nodes, tmp_path: Path) -> None:
    class Account:
        balance = 0

        def __init__(self) -> None:
            if (tmp_path / "overwritten").exists():
                del type(self).__checkpoint__, type(self).__restore__

        def deposit(self, amount: int) -> int:
            self.balance += amount
            return self.balance

        def __checkpoint__(self) -> int:
            return self.balance

        def __restore__(self, balance: int) -> None:
            self.balance = balance

    node = group.start("node", "up")
    mobula.init(str(node.directory))
    lasting = {"durable": True, "max_restarts": -1, "max_task_retries": -1, "lifetime": "detached", "name": "account"}
    account = mobula.remote(Account).options(**lasting).remote()
    assert mobula.get(account.deposit.remote(100)) == 100
    (tmp_path / "overwritten").touch()
    mobula.kill(account, no_restart=False)
    eventually(lambda: "no methods that save" in listed(node)["cause"], "the failed restart")
    eventually(lambda: "no methods that save" in node.must("explain", listed(node)["actor_id"]), "the explanation")
    (tmp_path / "overwritten").unlink()
    assert mobula.get(account.deposit.remote(1), timeout=100) == 101


@mobula.remote(durable=True, max_restarts=-1, max_task_retries=-1, lifetime="detached", name="account")
class Counter:
    count = 0

    def __init__(self, table: bytes = b"") -> None:
        if os.path.exists(os.environ.get("BROKEN_MOUNT", "")):
            raise OSError("the mount is broken")

    def add(self) -> int:
        self.count += 1
        return self.count

    def leave(self) -> None:
        mobula.exit_actor()

    def __checkpoint__(self) -> int:
        return self.count

    def __restore__(self, count: int) -> None:
        self.count = count


@pytest.mark.parametrize("owner", ["server", "member", "member after its restart"])
def test_a_drain_moves_an_actor_whose_restarts_fail_on_its_node(group: Nodes, tmp_path: Path, owner: str) -> None:
    server = group.start("server", "up", "--listen", "127.0.0.1")
    joining = [*server.join_arguments(), "--resource", "disk=1"]
    member = group.start("member", *joining, env={"BROKEN_MOUNT": str(tmp_path / "broken")})
    mobula.init(str((server if owner == "server" else member).directory), namespace="bank")
    assert mobula.get(Counter.options(resources={"disk": 1}).remote().add.remote()) == 1
    mobula.shutdown()
    mobula.init(str(server.directory), namespace="bank")
    (tmp_path / "broken").touch()
    if owner == "member after its restart":
        member.kill()
        member.start()
    else:
        mobula.kill(mobula.get_actor("account"), no_restart=False)
    eventually(lambda: "the mount is broken" in listed(server)["cause"], "the failed restart")
    count = mobula.get_actor("account").add.remote()
    group.start("healthy", *joining)
    server.must("drain", member.id, "--timeout", "30s")
    assert mobula.get(count, timeout=60) == 2


def test_an_actor_whose_late_argument_cannot_be_stored_stops(group: Nodes) -> None:
    @mobula.remote(num_cpus=0)
    def load() -> bytes:
        time.sleep(0.5)  # The ref must not be ready at the creation.
        return os.urandom(33 << 20)

    mobula.init(str(group.start("node", "up", "--store-bytes", "200MiB").directory))
    with pytest.raises(exceptions.ActorDiedError, match="must outlive their nodes"):
        mobula.get(Counter.remote(load.remote()).add.remote(), timeout=60)


def test_an_exit_outlasts_the_loss_of_the_host_before_its_record(group: Nodes) -> None:
    server = group.start("server", "up", "--listen", "127.0.0.1")
    owner = group.start("owner", *server.join_arguments())
    host = group.start("host", *server.join_arguments(), "--resource", "disk=1")
    mobula.init(str(owner.directory), namespace="bank")
    counter = Counter.options(resources={"disk": 1}, durable=False).remote()
    assert mobula.get(counter.add.remote()) == 1
    server.process.send_signal(signal.SIGSTOP)
    try:
        # The host sends one batch of records at a time, and that of the checkpoint gets no answer.
        assert mobula.get(counter.add.remote()) == 2
        time.sleep(0.3)
        with pytest.raises(exceptions.ActorDiedError):
            mobula.get(counter.leave.remote())
        with pytest.raises(exceptions.ActorDiedError):
            mobula.get(counter.add.remote())
        host.kill()
    finally:
        server.process.send_signal(signal.SIGCONT)
    eventually(lambda: listed(server)["state"] == "dead", "the record of the exit")


def test_the_command_kill_returns_only_when_the_kill_is_recorded(group: Nodes) -> None:
    server = group.start("server", "up", "--listen", "127.0.0.1")
    member = group.start("member", *server.join_arguments(), "--resource", "disk=1")
    mobula.init(str(member.directory), namespace="bank")
    assert mobula.get(Counter.options(resources={"disk": 1}).remote().add.remote()) == 1
    actor = listed(member)["actor_id"]
    with ThreadPoolExecutor() as pool:
        server.process.send_signal(signal.SIGSTOP)
        kill = pool.submit(member.must, "kill", actor)
        returned = wait([kill], timeout=1).done
        server.process.send_signal(signal.SIGCONT)
    assert not returned
    assert "Killed" in kill.result()


@pytest.mark.long
def test_an_environment_that_cannot_be_built_for_a_while(group: Nodes, tmp_path: Path) -> None:
    wheel = tmp_path / "rates-1.0-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("rates-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: rates\nVersion: 1.0\n")
        archive.writestr("rates-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        archive.writestr("rates-1.0.dist-info/RECORD", "")
    environment = {"pip": ["rates"], "env_vars": {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(tmp_path)}}
    server = group.start("server", "up", "--listen", "127.0.0.1", "--cpus", "0")
    first = group.start("first", *server.join_arguments())
    assert deploy(server, f"num_cpus=1, runtime_env={environment}").stdout == "100\n"
    group.start("second", *server.join_arguments())
    away = wheel.rename(tmp_path / "away")
    first.kill()
    eventually(
        lambda: "no node can run" in listed(server)["cause"],
        lambda: f"the failure of the environment: {listed(server)}\n{server.query('list', 'tasks')}",
    )
    mobula.init(str(server.directory), namespace="bank")
    deposit = mobula.get_actor("account").deposit
    with pytest.raises(exceptions.ActorUnavailableError, match="keeps its state"):
        mobula.get(deposit.options(max_task_retries=0).remote(1), timeout=100)
    away.rename(wheel)
    assert mobula.get(deposit.remote(1), timeout=200) == 101
