"""A bad update stops early, keeps the old replicas that remain, and says why. A good update is not taken for one."""

import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from serving import asking, new_events, replicas
from support.eventually import eventually

import mobula
from mobula import serve
from mobula.serve import _actors
from mobula.serve._deploy import deploy_config
from mobula.serve.exceptions import DeployError

pytestmark = pytest.mark.usefixtures("url")

APP = """
import os
from mobula import serve

@serve.deployment(num_replicas=2)
class Model:
    def __init__(self, broken):
        self.broken = broken

    def __call__(self):
        return os._exit(1) if self.broken else "fine"

def build(args):
    return Model.bind(args["broken"])
"""


def model(fault=None, **options):
    """Returns an application that answers with its process id. Its ``user_config`` replaces the fault."""

    class Model:
        def __init__(self):
            self.reconfigure(fault)

        def reconfigure(self, config):
            self.fault, self.since = config, time.monotonic()

        def __call__(self):
            return os._exit(1) if self.fault == "crash" else str(os.getpid())

    class Checked(Model):
        def check_health(self):
            if self.fault == "unhealthy" and time.monotonic() - self.since > 0.5:
                raise ConnectionError("no database")

    cls = Checked if "health_check_period_s" in options else Model
    defaults = {"name": "Model", "num_replicas": 3, "ray_actor_options": {"num_cpus": 0.1}}
    return serve.deployment(cls, **defaults | options).bind()


def processes(url, count=3):
    """Waits until so many replicas have answered, and returns their process ids."""
    found = set()
    eventually(lambda: found.add(requests.get(url).text) or len(found) >= count)
    return found


def application():
    return serve.status().applications["default"]


@pytest.mark.parametrize(
    ("first", "second", "kept", "change"),
    [
        pytest.param({}, {"fault": "crash"}, 3, "version", id="code"),
        pytest.param({}, {"fault": "crash", "name": "Other"}, 3, "version", id="another name"),
        pytest.param(
            {"version": "1", "user_config": "fine"},
            {"version": "1", "user_config": "crash"},
            2,
            "user_config",
            id="user_config",
        ),
        pytest.param(
            {"version": "1"},
            {"version": "1", "user_config": "crash"},
            2,
            "user_config",
            id="a first user_config",
            marks=pytest.mark.long,
        ),
        pytest.param(
            {"ray_actor_options": {"num_cpus": 1.3}},
            {"fault": "crash", "ray_actor_options": {"num_cpus": 1.3}},
            2,
            "version",
            id="on a full node",
            marks=pytest.mark.long,
        ),
    ],
)
def test_an_update_whose_replicas_crash_on_requests_is_rolled_back(url, first, second, kept, change):
    serve.run(model(**first))
    old = processes(url)
    reason = rf"\d replicas of \w+ have failed with the new {change}: .*exited by itself with code 1"
    with asking(lambda: requests.get(url).status_code), pytest.raises(DeployError, match=reason):
        serve.run(model(**second))
    assert (application().status, replicas("Model")) == ("DEPLOY_FAILED", {"RUNNING": 3})
    assert "exited by itself" in application().message
    assert len(processes(url) & old) >= kept
    assert {requests.get(url).status_code for _ in range(9)} == {200}


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("by", ["code", "user_config"])
def test_an_update_whose_health_checks_soon_fail_is_rolled_back(url, by, count):
    options = {"health_check_period_s": 0.1, "num_replicas": count, "user_config": "fine", "version": "1"}
    serve.run(model(**options))
    old = processes(url, count)
    with pytest.raises(DeployError, match="health checks in a row: ConnectionError: no database"):
        serve.run(model(**options | {"user_config": "unhealthy", "version": "2" if by == "code" else "1"}))
    assert len(processes(url, count) & old) == count - (by == "user_config")


def test_a_first_deployment_whose_health_checks_soon_fail_is_refused():
    with pytest.raises(DeployError, match="no database"):
        serve.run(model("unhealthy", health_check_period_s=0.1, num_replicas=2))
    assert (application().status, application().deployments) == ("DEPLOY_FAILED", {})


@pytest.mark.long
def test_a_first_deployment_that_crashes_on_its_waiting_requests_is_refused(url):
    with asking(*[lambda: requests.get(url).status_code] * 3), pytest.raises(DeployError, match="exited by itself"):
        serve.run(model("crash", num_replicas=1, max_ongoing_requests=1))


@pytest.mark.long
def test_an_update_waits_and_says_why_until_a_failed_health_check_passes_again(url, tmp_path):
    @serve.deployment(name="Model", num_replicas=3, health_check_period_s=8, ray_actor_options={"num_cpus": 0.1})
    class Warming:
        checks = 0

        def check_health(self):
            self.checks += 1
            assert self.checks == 1 or (tmp_path / "warm").exists(), "the cache is cold"

        def __call__(self):
            return "new"

    serve.run(model())
    with ThreadPoolExecutor(1) as thread:
        update = thread.submit(serve.run, Warming.bind())
        try:
            eventually(lambda: "the cache is cold" in application().deployments["Model"].message)
            assert (application().status, replicas("Model")) == ("DEPLOYING", {"RUNNING": 4})
        finally:
            (tmp_path / "warm").touch()
    update.result()
    assert {requests.get(url).text for _ in range(6)} == {"new"}


@pytest.mark.long
def test_a_file_whose_replicas_crash_on_requests_is_rolled_back(url, tmp_path):
    (tmp_path / "crashing.py").write_text(APP)

    def deploy(broken, **options):
        entry = {"import_path": "crashing:build", "args": {"broken": broken}}
        deploy_config({"applications": [entry | {"runtime_env": {"working_dir": str(tmp_path)}}]}, **options)

    deploy(False)
    with asking(lambda: requests.get(url).status_code):
        with pytest.raises(DeployError, match="exited by itself"):
            deploy(True)
        deploy(True, wait=False)  # as the REST API does
        eventually(lambda: application().status == "DEPLOY_FAILED")
    assert {requests.get(url).text for _ in range(4)} == {"fine"}


def gated(events, fault=None, **options):
    """Returns an application whose replicas say "began", and are ready only after "go"."""

    @serve.deployment(name="Model", num_replicas=3, ray_actor_options={"num_cpus": 0.1}, **options)
    class Gated:
        async def __init__(self):
            await events.set.remote("began")
            await events.wait.remote("go")

        def __call__(self):
            return os._exit(1) if fault else "new"

    return Gated.bind()


@pytest.mark.long
@pytest.mark.parametrize("fault", [None, "crash"])
def test_a_new_controller_judges_the_update_that_it_finds(url, fault):
    serve.run(model())
    old = processes(url)
    events = new_events()
    with asking(lambda: requests.get(url).status_code), ThreadPoolExecutor(1) as thread:
        update = thread.submit(serve.run, gated(events, fault))
        mobula.get(events.wait.remote("began"))
        mobula.kill(_actors.find(_actors.CONTROLLER), no_restart=False)
        events.set.remote("go")
        error = update.exception()
    if fault:
        assert "exited by itself" in str(error)
        assert processes(url) == old
    else:
        assert (error, application().status, requests.get(url).text) == (None, "RUNNING", "new")


@pytest.mark.long
def test_a_good_update_survives_one_killed_replica(url, tmp_path):
    @serve.deployment(name="Model", num_replicas=3, ray_actor_options={"num_cpus": 0.1})
    class Unlucky:
        def __call__(self):
            if not (tmp_path / "killed").exists():
                (tmp_path / "killed").touch()
                os.kill(os.getpid(), signal.SIGKILL)
            return "new"

    serve.run(model())
    with asking(lambda: requests.get(url).status_code):
        serve.run(Unlucky.bind())
    assert (tmp_path / "killed").exists()
    assert (application().status, application().deployments["Model"].message) == ("RUNNING", "")


@pytest.mark.long
def test_a_check_that_fails_only_if_it_is_called_too_often_does_not_fail_the_trial(url):
    @serve.deployment(health_check_period_s=2)
    class Model:
        checked_at = 0

        def check_health(self):
            before, self.checked_at = self.checked_at, time.time()
            assert self.checked_at - before > 0.9, "no progress since the last check"

    serve.run(Model.bind(), route_prefix=None)
    assert serve.status().applications["default"].status == "RUNNING"
