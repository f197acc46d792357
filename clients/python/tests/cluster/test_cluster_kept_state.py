"""The state of a detached durable actor outlives the times in which no node can run the actor."""

from __future__ import annotations

import subprocess
import sys
import zipfile
from collections.abc import Iterator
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
    eventually(lambda: "no node can run" in listed(server)["cause"], "the failure of the environment")
    mobula.init(str(server.directory), namespace="bank")
    deposit = mobula.get_actor("account").deposit
    with pytest.raises(exceptions.ActorUnavailableError, match="keeps its state"):
        mobula.get(deposit.options(max_task_retries=0).remote(1), timeout=100)
    away.rename(wheel)
    assert mobula.get(deposit.remote(1), timeout=200) == 101
