"""The rules of an update's trial, and the search for stuck replicas, without any process."""

import asyncio
import itertools
import random
from types import SimpleNamespace

import pytest

from mobula.serve import _activity, _applications, _store, _trial
from mobula.serve._activity import Activity
from mobula.serve._controller_state import Phase, Replica, State, decode, encode
from mobula.serve._placement import Node
from mobula.serve._reconcile import reconcile
from mobula.serve._specs import AppSpec, DeploymentSpec, Settings
from mobula.serve._trial_runner import has_served
from mobula.serve.config import DeploymentConfig, HTTPOptions

NODES = {"a": Node("a", {"CPU": 100}, {"CPU": 100})}


class Model:
    """A controller whose replicas take their steps in a random order. Those with the version or config "bad" fail."""

    def __init__(self, seed):
        self.rng = random.Random(seed)
        self.count = self.rng.choice([1, 2, 5, 12])
        self.state = State(Settings(HTTPOptions(), None, "", "a"))
        self.ids = map(str, itertools.count())
        self.configs = {}  # what each replica really has

    def deploy(self, version, config):
        """Returns the application when its update has ended."""
        code, user_config = (_store.StoredValue(name, 1, name) for name in ("code", config))
        spec = DeploymentSpec("app", "D", version, DeploymentConfig(num_replicas=self.count), code, user_config)
        _applications.submit(self.state, AppSpec("app", "/", [spec], "launcher", next(self.ids)), 0)
        restarts_at = self.rng.randrange(40)
        for number in range(5000):
            if number == restarts_at:
                self.state = decode(encode(self.state))
            self.decide()
            if self.state.apps["app"].status != "DEPLOYING":
                return self.state.apps["app"]
            self.step(self.rng.choice(list(self.state.replicas.values())))
        raise AssertionError("the update does not end")

    def decide(self):
        _applications.advance(self.state, self.state.apps["app"], NODES, 0)
        decision = reconcile(self.state.deployments["app/D"], list(self.state.replicas.values()), NODES, 0)
        for replica in decision.stop:
            replica.phase = Phase.STOPPING
        for replica in decision.start:
            replica.id = next(self.ids)
            self.state.replicas[replica.id] = replica

    def step(self, replica):
        deployment = self.state.deployments["app/D"]
        replicas = self.state.replicas_of("app/D")
        options = _applications.options_of(self.state, replica)
        if replica.phase == Phase.STOPPING:
            del self.state.replicas[replica.id]
        elif options and replica.configured != _applications.identify(options):
            if replica.phase == Phase.STARTING or _trial.may_reconfigure(replica, deployment, replicas):
                replica.phase, replica.configured = Phase.RUNNING, _applications.identify(options)
                replica.config_digest = self.configs[replica.id] = _trial.config_digest(options[0])
        elif "bad" in (replica.version, self.configs.get(replica.id)):
            replica.phase = Phase.STOPPING
            if _trial.is_new(replica, deployment):
                _trial.note_loss(deployment, replicas, "it has crashed", 0)
        elif _trial.is_held(replica, deployment):
            deployment.trial.passed = True


@pytest.mark.parametrize("change", [("bad", "one"), ("1", "bad"), ("2", "one"), ("1", "two")], ids="-".join)
def test_an_update_ends_and_a_bad_one_leaves_the_old_replicas(change):
    for seed in range(50):
        model = Model(seed)
        assert model.deploy("1", "one").status == "RUNNING"
        old = set(model.state.replicas)
        app = model.deploy(*change)
        running = {(r.version, model.configs[r.id]) for r in model.state.replicas.values()}
        assert len(model.state.replicas) == model.count, seed
        if "bad" not in change:
            assert (app.status, running) == ("RUNNING", {change}), seed
            continue
        assert (app.status, running) == ("DEPLOY_FAILED", {("1", "one")}), seed
        assert app.message.endswith("it has crashed")
        # A new controller does not know which replicas its predecessor has reconfigured, so it may try other ones.
        may_lose = 0 if change[0] == "bad" else 2 * max(1, model.count // 5)
        assert len(old - model.state.replicas.keys()) <= may_lose, seed


@pytest.mark.parametrize(
    ("own", "others_busy", "elapsed_s", "expected"),
    [
        pytest.param(Activity(), False, 0.05, True, id="no traffic"),
        pytest.param(Activity(), True, 0.9, False, id="only others have requests"),
        pytest.param(Activity(), True, 1, True, id="it never gets one"),
        pytest.param(Activity(0, (0.01,)), False, 0.1, False, id="one request"),
        pytest.param(Activity(1, (0.01,) * 5), True, 0.1, True, id="five requests"),
        pytest.param(Activity(0, (0.2,) * 5), True, 0.1, False, id="five before the change"),
        pytest.param(Activity(1), False, 4, False, id="a slow request"),
        pytest.param(Activity(1), False, 5, True, id="a request that is too slow to wait for"),
        pytest.param(None, False, 4, False, id="a blocked event loop"),
        pytest.param(None, False, 5, True, id="an event loop that stays blocked"),
    ],
)
def test_a_trial_waits_for_requests_only_while_there_are_some(own, others_busy, elapsed_s, expected):
    assert has_served(own, others_busy, elapsed_s) == expected


@pytest.mark.parametrize("reason", ["event loop is blocked", "max_ongoing_requests (2)"])
def test_a_replica_is_stuck_until_it_makes_progress(monkeypatch, reason):
    for name in ("_ASK_EVERY_S", "_BLOCKED_S", "_FULL_S"):
        monkeypatch.setattr(_activity, name, 0.01)
    replica = Replica("r", "app/D", "1", 0, "a", {}, 0, Phase.RUNNING)
    freed = asyncio.Event()

    async def activity():
        if "blocked" in reason:
            await freed.wait()
        return 2, (0 if freed.is_set() else 100,), 2, "job"

    async def becomes(stuck):
        while bool(replica.stuck) != stuck:
            await asyncio.sleep(0.005)
        return replica.stuck

    async def main():
        actor = SimpleNamespace(activity=SimpleNamespace(remote=activity))
        watching = asyncio.create_task(_activity.watch(replica, lambda: actor))
        async with asyncio.timeout(60):
            assert reason in (await becomes(True))[0]
            freed.set()
            await becomes(False)
        watching.cancel()

    asyncio.run(main())
