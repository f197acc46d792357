"""States above 100 KiB, which are files on the disks of the servers and in backups."""

from __future__ import annotations

import contextlib
import shutil
import threading
from collections.abc import Iterator
from typing import Any

import pytest
from support.eventually import eventually
from support.nodes import Node, Nodes, loopback_host, nodes

import mobula
from mobula.util import placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

SIZE = 150_000


@mobula.remote(durable=True, max_restarts=-1, max_task_retries=-1, lifetime="detached", num_cpus=0.01)
class Conversation:
    def __init__(self, _model: bytes = b"") -> None:
        self.text = ""

    def say(self, text: str) -> int:
        self.text += text
        return len(self.text)

    def __checkpoint__(self) -> str:
        return self.text

    def __restore__(self, text: str) -> None:
        self.text = text


@pytest.fixture
def group(binary: str) -> Iterator[Nodes]:
    mobula.shutdown()
    with nodes(binary) as started:
        try:
            yield started
        finally:
            mobula.shutdown()


def start_server(group: Nodes, name: str, at: Node | None = None, cpus: int = 0) -> Node:
    command = [*at.join_arguments(), "--control"] if at else ["up", f"--listen={loopback_host()}"]
    return group.start(name, *command, f"--cpus={cpus}")


def connect(node: Node) -> None:
    mobula.shutdown()
    mobula.init(str(node.directory), namespace="chat")


def create(name: str, *arguments: Any, **options: Any) -> Any:
    actor = Conversation.options(name=name, **options).remote(*arguments)
    assert say(actor, "x" * SIZE) == SIZE
    return actor


def say(actor: Any, text: str = "!") -> int:
    return int(mobula.get(actor.say.remote(text), timeout=120))


@contextlib.contextmanager
def load(actor: Any) -> Iterator[list[int]]:
    """Keeps calling an actor, and yields the growing list of its answers."""
    answers: list[int] = []
    stop = threading.Event()

    def talk() -> None:
        while not stop.is_set():
            answers.append(say(actor))

    thread = threading.Thread(target=talk)
    thread.start()
    try:
        eventually(lambda: len(answers) > 5)
        yield answers
    finally:
        stop.set()
        thread.join()


def files(node: Node) -> set[str]:
    return {file.name for file in node.directory.glob("checkpoints/*.v1")}


def lose_files(node: Node) -> None:
    shutil.rmtree(node.directory / "checkpoints")


def test_they_outlive_the_replacement_of_all_members(group: Nodes) -> None:
    server = start_server(group, "server")
    members = [group.start(f"old{n}", *server.join_arguments()) for n in range(3)]
    connect(server)
    actors = [create(f"user{n}") for n in range(4)]
    assert len(files(server)) >= len(actors)
    for member in members:
        member.kill()
    group.start("new", *server.join_arguments())
    assert [say(actor) for actor in actors] == [SIZE + 1] * len(actors)


def test_a_state_that_only_a_member_has_is_backed_up_and_copied_while_its_actor_waits(group: Nodes) -> None:
    server = start_server(group, "server")
    member = group.start("member", *server.join_arguments())
    connect(server)
    create("ann")
    mobula.shutdown()
    eventually(lambda: len(files(member)) == 1)
    lose_files(server)
    assert "in the backup: 1" in server.must("backup", "backup", cwd=group.directory)

    member.kill()
    group.start("member", *server.join_arguments(), "--cpus=0")
    eventually(lambda: files(server) == files(member))


def test_new_servers_get_the_states_and_a_restart_finds_them_there(group: Nodes) -> None:
    first = start_server(group, "first", cpus=1)
    connect(first)
    create("ann")
    mobula.shutdown()
    later = [start_server(group, name, first) for name in ("second", "third")]
    eventually(lambda: all(files(server) >= {max(files(first))} for server in later))
    first.kill()
    lose_files(later[0])
    group.start("member", *later[0].join_arguments())
    connect(later[0])
    assert say(mobula.get_actor("ann")) == SIZE + 1


def test_a_member_and_a_server_are_drained_while_a_state_keeps_changing(group: Nodes) -> None:
    first = start_server(group, "first")
    second, _ = (start_server(group, name, first) for name in ("second", "third"))
    member = group.start("old", *first.join_arguments())
    connect(first)
    actor = create("ann")
    group.start("new", *first.join_arguments())
    with load(actor) as answers:
        for node in member, second:
            first.must("drain", node.id)
    assert say(actor) == SIZE + len(answers) + 1


def test_a_backup_under_load_has_all_that_a_durable_actor_needs(group: Nodes) -> None:
    old = start_server(group, "old", cpus=1)
    connect(old)
    bundles = placement_group([{"CPU": 0.5}], lifetime="detached")
    actor = create("ann", bytes(SIZE), scheduling_strategy=PlacementGroupSchedulingStrategy(bundles))
    create("plain", durable=False)
    with load(actor) as answers:
        before = answers[-1]
        old.must("backup", "backup", cwd=group.directory)
        after = answers[-1]
    said = old.must("restore", "backup", "--dir=new", cwd=group.directory)
    assert 'restarts them with their states: "ann"\n' in said
    mobula.shutdown()
    old.kill()
    connect(group.start("new", "up"))
    assert before <= say(mobula.get_actor("ann"), "") <= after + 1
    assert mobula.util.list_named_actors() == ["ann"]


def test_a_backup_that_lacks_one_fails_and_leaves_the_previous_backup(group: Nodes) -> None:
    node = group.start("node", "up")
    connect(node)
    create("ann")
    node.must("backup", "backup", cwd=group.directory)
    complete = (group.directory / "backup").read_bytes()
    lose_files(node)

    done = node.run("backup", "backup", cwd=group.directory)
    assert done.returncode != 0
    assert "the backup is incomplete" in done.stderr
    assert '(actor "ann"): no live node has a copy' in done.stderr
    assert (group.directory / "backup").read_bytes() == complete
    assert "cannot restart until" in node.must("restore", "backup.incomplete", "--dir=new", cwd=group.directory)
