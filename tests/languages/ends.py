"""Ends a detached durable actor of each language in every way; see ends_test.go."""

import contextlib
import json
import os
import signal

import accounts
import pytest
from support.eventually import eventually
from support.nodes import nodes

import mobula
from mobula.exceptions import ActorDiedError, ActorUnavailableError
from mobula.util.placement_group import placement_group, remove_placement_group
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy, PlacementGroupSchedulingStrategy

PACKAGE = "github.com/mobula-dev/mobula/tests/languages/tools."
LANGUAGES = ("go", "python", "typescript")


class Bank:
    """A server without CPUs, two members, and one account in each language."""

    def __init__(self, group, faults):
        self.faults = faults
        self.server = group.start("server", "up", "--listen", "127.0.0.1", "--cpus", "0")
        self.first, self.second = (
            group.start(name, *self.server.join_arguments(), "--resource", f"{name}=3") for name in ("first", "second")
        )

    def connect(self, node):
        mobula.shutdown()
        mobula.init(str(node.directory), namespace="bank")

    def create(self, **options):
        classes = {
            "go": mobula.go_actor(PACKAGE + "Account", executable="./tools"),
            "python": mobula.remote(accounts.Account),
            "typescript": mobula.typescript_actor("./accounts.js#Account"),
        }
        lasting = {"durable": True, "lifetime": "detached", "max_restarts": -1, "max_task_retries": -1, "num_cpus": 0.1}
        self.handles = {
            language: classes[language].options(name=language, **lasting, **options).remote(str(self.faults))
            for language in LANGUAGES
        }

    def open(self, **options):
        self.create(**options)
        assert self.get("deposit", 100) == [100] * 3

    def look_up(self):
        self.handles = {language: mobula.get_actor(language) for language in LANGUAGES}

    def call(self, method, *arguments, **options):
        return [
            getattr(handle, method.title() if language == "go" else method).options(**options).remote(*arguments)
            for language, handle in self.handles.items()
        ]

    def get(self, method, *arguments):
        return mobula.get(self.call(method, *arguments), timeout=100)

    def listed(self):
        rows = json.loads(self.server.must("list", "actors", "--json"))["actors"]
        return [row for row in rows if row["name"] in LANGUAGES]

    def await_cause(self, text):
        eventually(lambda: sum(text in row["cause"].lower() for row in self.listed()) == 3, f"the cause {text!r}")

    def check_unavailable(self, text):
        """Checks that the listing and a call without retries say why the actors wait, and advise no kill."""
        self.await_cause(text)
        for ref in self.call("deposit", 1, max_task_retries=0):
            with pytest.raises(ActorUnavailableError, match=text) as error:
                mobula.get(ref, timeout=100)
            assert "kill" not in str(error.value)

    def check_kept(self):
        assert self.get("deposit", 1) == [101] * 3
        self.create(get_if_exists=True)
        assert self.get("deposit", 1) == [102] * 3

    def check_deleted(self):
        def is_free(name):
            with contextlib.suppress(ValueError):
                return not mobula.get_actor(name)
            return True

        eventually(lambda: all(map(is_free, LANGUAGES)), "the names to become free")
        self.open()


@pytest.fixture
def bank(tmp_path):
    with nodes(os.environ["MOBULA_BINARY"]) as group:
        bank = Bank(group, tmp_path)
        bank.connect(bank.server)
        yield bank
        mobula.shutdown()


def bound_to(node):
    return {"scheduling_strategy": NodeAffinitySchedulingStrategy(node.id, soft=False)}


def in_group():
    group = placement_group([{"CPU": 1, "first": 1}], lifetime="detached")
    return group, {"scheduling_strategy": PlacementGroupSchedulingStrategy(group)}


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
def test_a_signal(bank, number):
    bank.open()
    for pid in bank.get("pid"):
        os.kill(pid, number)
    bank.check_kept()


@pytest.mark.parametrize("status", [0, 1])
def test_an_exit_of_the_process(bank, status):
    bank.open()
    for ref in bank.call("quit", status, max_task_retries=0):
        with pytest.raises(ActorUnavailableError):
            mobula.get(ref, timeout=100)
    bank.check_kept()


def test_a_call_that_crashes_again_and_again(bank):
    bank.open()
    refs = bank.call("quit", 1)
    bank.await_cause("quit")
    assert mobula.wait(refs, timeout=6)[0] == []
    assert all(5 <= row["restarts"] <= 14 for row in bank.listed())
    for ref in refs:
        mobula.cancel(ref)
    bank.check_kept()


@pytest.mark.parametrize("step", ["constructor", "restore"])
def test_a_restart_that_fails(bank, step):
    bank.open()
    (bank.faults / step).touch()
    for handle in bank.handles.values():
        mobula.kill(handle, no_restart=False)
    bank.check_unavailable(f"the {step} is broken")
    (bank.faults / step).unlink()
    bank.check_kept()


def test_new_code_that_fails(bank):
    bank.open()
    faults, bank.faults = bank.faults, bank.faults / "new"
    bank.faults.mkdir()
    (bank.faults / "restore").touch()
    with pytest.raises(ActorDiedError):
        bank.create(replace=True)
    bank.faults = faults
    bank.check_kept()


@pytest.mark.parametrize("owner", ["server", "first"])
def test_a_reboot_under_a_hard_affinity(bank, owner):
    bank.connect(getattr(bank, owner))
    bank.open(**bound_to(bank.first))
    bank.connect(bank.server)
    bank.first.kill()
    bank.look_up()
    bank.check_unavailable(bank.first.id)
    bank.first.start()
    bank.check_kept()


@pytest.mark.parametrize(("owner", "loses_node"), [("server", False), ("server", True), ("first", True)])
def test_the_removal_of_the_placement_group(bank, owner, loses_node):
    bank.connect(getattr(bank, owner))
    group, options = in_group()
    bank.open(**options)
    remove_placement_group(group)
    if loses_node:
        bank.await_cause("placement group")
        bank.connect(bank.server)
        bank.first.kill()
        bank.look_up()
    bank.check_unavailable("placement group")
    bank.create(replace=True)
    bank.check_kept()


@pytest.mark.parametrize("how", ["kill", "down"])
def test_the_loss_of_the_node(bank, how):
    bank.connect(bank.first)
    bank.open()
    bank.connect(bank.server)
    getattr(bank.first, how)()
    bank.look_up()
    bank.check_kept()


def test_a_drain(bank):
    bank.open(scheduling_strategy=NodeAffinitySchedulingStrategy(bank.first.id, soft=True))
    bank.server.must("drain", bank.first.id)
    bank.check_kept()


def test_the_stop_of_the_job(bank):
    bank.open()
    bank.server.must("stop", mobula.get_runtime_context().get_job_id())
    bank.connect(bank.server)
    bank.look_up()
    bank.check_kept()


def test_a_kill_deletes_the_state(bank):
    bank.open()
    for handle in bank.handles.values():
        mobula.kill(handle)
    bank.check_deleted()


def test_a_kill_deletes_the_state_of_an_actor_that_cannot_restart(bank):
    bank.open(**bound_to(bank.first))
    bank.first.kill()
    bank.await_cause(bank.first.id)
    for row in bank.listed():
        bank.server.must("kill", row["actor_id"])
    bank.check_deleted()


def test_exit_actor_deletes_the_state(bank):
    bank.open()
    mobula.wait(bank.call("leave"), num_returns=3, timeout=100)
    bank.check_deleted()
