"""Starting, updating, scaling and deleting applications."""

import json
import logging
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from serving import asking, held, metric, new_events, replicas
from support.eventually import eventually

import mobula
from mobula import serve
from mobula._session.ask import ask
from mobula.serve.exceptions import DeployError
from mobula.util import state

pytestmark = pytest.mark.usefixtures("url")


def saying(text, **options):
    @serve.deployment(**options)
    class Say:
        def __init__(self):
            if text is None:
                raise FileNotFoundError("no model")

        def __call__(self):
            return text

    return Say.bind()


@pytest.mark.parametrize("cpus", [1, 2], ids=["with room for more", "on a full node"])
def test_no_request_is_lost_in_an_update_or_in_one_that_fails(url, cpus):
    options = {"num_replicas": 2, "ray_actor_options": {"num_cpus": cpus}}
    h = serve.run(saying("one", **options))
    with asking(lambda: requests.get(url).text, lambda: h.remote().result()) as answers:
        serve.run(saying("two", **options))
        assert {requests.get(url).text for _ in range(4)} == {"two"}
        with pytest.raises(
            DeployError,
            match=r"^Deploying application default failed: Say did not start: FileNotFoundError: no model\n",
        ):
            serve.run(saying(None, **options))
    assert answers == {"one", "two"}
    assert replicas("Say") == {"RUNNING": 2}


@pytest.mark.parametrize("cpus", [1, 4], ids=["with room for more", "on a full node"])
def test_no_request_is_lost_when_another_deployment_takes_over(url, cpus):
    serve.run(saying("one", ray_actor_options={"num_cpus": cpus}))
    with asking(lambda: requests.get(url).text) as answers:
        serve.run(saying("two", name="Other"))
    assert answers == {"one", "two"}
    assert list(serve.status().applications["default"].deployments) == ["Other"]


def test_replicas_of_the_same_version_are_reconfigured():
    @serve.deployment(version="1", user_config={"n": 1})
    class Inverse:
        def reconfigure(self, config):
            self.value = 1 / config["n"]

        def __call__(self):
            return os.getpid(), self.value

    h = serve.run(Inverse.bind())
    pid, _ = h.remote().result()
    serve.run(Inverse.options(user_config={"n": 2}).bind())
    with pytest.raises(DeployError, match="ZeroDivisionError"):
        serve.run(Inverse.options(user_config={"n": 0}).bind())
    assert h.remote().result() == (pid, 0.5)


def test_what_cannot_be_deployed_is_refused_and_leaves_nothing_behind(url):
    serve.run(saying("one"))
    for app, route, text in [
        (saying("two"), "/", "application 'default' has it"),
        (saying("two", num_replicas=4), "/b", "need 5 CPU .* the cluster has 4"),
        (saying("two", ray_actor_options={"resources": {"TPU": 1}}), "/b", "need 1 TPU"),
        (saying("two", user_config=1), "/b", "no method reconfigure"),
        (serve.deployment(type("Crash", (), {"__init__": lambda _: os._exit(7)})).bind(), "/b", "Crash did not start"),
    ]:
        with pytest.raises(DeployError, match=text):
            serve.run(app, name="second", route_prefix=route)
    assert requests.get(f"{url}/-/routes").json() == {"/": "default"}
    serve.delete("default")
    lasting = ["ServeController", "ServeProxy"]
    eventually(
        lambda: (
            sorted(a.class_name for a in state.list_actors() if a.state != "DEAD" and "Serve" in a.class_name)
            == lasting
        )
    )


def test_a_constructor_that_hangs_gives_way_to_the_next_run():
    events = new_events()

    @serve.deployment
    class Stuck:
        def __init__(self):
            mobula.get(events.set.remote("began"))
            threading.Event().wait()

    with ThreadPoolExecutor(1) as thread:
        first = thread.submit(serve.run, Stuck.bind())
        mobula.get(events.wait.remote("began"))
        assert serve.run(saying("free")).remote().result() == "free"
    assert "deployed again" in str(first.exception())


def test_delete_waits_for_requests(url):
    events = new_events()
    h = serve.run(held(events, max_ongoing_requests=1, graceful_shutdown_timeout_s=100))
    call = h.remote()
    mobula.get(events.wait.remote("began"))
    with ThreadPoolExecutor(2) as clients:
        answers = [clients.submit(requests.get, url) for _ in range(2)]
        try:
            eventually(lambda: metric(url, "queued_requests") == 1)
            serve.delete("default", _blocking=False)
            eventually(lambda: not requests.get(f"{url}/-/routes").json())
        finally:
            events.set.remote("go")
    assert [call.result(), *(answer.result().text for answer in answers)] == ["done"] * 3


def test_delete_does_not_wait_for_ever():
    events = new_events()
    call = serve.run(held(events, graceful_shutdown_timeout_s=0.1)).remote()
    mobula.get(events.wait.remote("began"))
    serve.delete("default")
    with pytest.raises(mobula.exceptions.RayActorError):
        call.result()


def test_an_unhealthy_replica_is_replaced_and_cleans_up_once(tmp_path):
    @serve.deployment(health_check_period_s=0.01)
    class Ailing:
        healthy = True

        def check_health(self):
            assert self.healthy

        def __call__(self, healthy):
            self.healthy &= healthy
            return os.getpid()

        async def __del__(self):
            with (tmp_path / "ends").open("a") as file:
                print(os.getpid(), file=file)

    h = serve.run(Ailing.bind())
    first = h.remote(False).result()
    eventually(lambda: h.remote(True).result() != first)
    serve.delete("default")
    assert (tmp_path / "ends").read_text().split().count(str(first)) == 1


@pytest.mark.parametrize("way", ["http", "handle"])
def test_replicas_follow_the_load_from_none_and_back(url, way):
    events = new_events()
    scaling = {
        "min_replicas": 0,
        "max_replicas": 3,
        "look_back_period_s": 0.2,
        "upscale_delay_s": 0,
        "downscale_delay_s": 0.2,
    }
    # If the caller stalls, its load is forgotten and replicas are stopped. Their requests must still finish.
    h = serve.run(held(events, autoscaling_config=scaling, graceful_shutdown_timeout_s=3600))
    assert replicas("Held") == {}
    with ThreadPoolExecutor(4) as clients:
        answers = [
            clients.submit(lambda: requests.get(url).text if way == "http" else h.remote().result()) for _ in range(4)
        ]
        try:
            eventually(lambda: replicas("Held") | {"STOPPING": 0} == {"RUNNING": 2, "STOPPING": 0})
        finally:
            events.set.remote("go")
    assert [answer.result() for answer in answers] == ["done"] * 4
    eventually(lambda: replicas("Held") == {})


def test_one_label_selector_applies_to_all_bundles_of_a_replica(url):
    @serve.deployment(placement_group_bundles=[{"CPU": 1}] * 2, placement_group_bundle_label_selector=[{"zone": "!a"}])
    def selectors():
        group = mobula.util.get_current_placement_group()
        (info,) = ask(list_placement_groups={"placement_group_id": group.id.binary()}).placement_groups
        return [dict(bundle.label_selector) for bundle in info.bundles]

    assert serve.run(selectors.bind()).remote().result() == [{"zone": "!a"}] * 2


def test_a_replica_has_its_placement_group_environment_and_log(url, tmp_path):
    @serve.deployment(
        placement_group_bundles=[{"CPU": 1}, {"CPU": 2}],
        ray_actor_options={"runtime_env": {"env_vars": {"STAGE": "test"}}},
    )
    def where():
        logging.getLogger("ray.serve").debug("asked")
        return os.environ["STAGE"], mobula.util.get_current_placement_group().bundle_count

    serve.run(
        where.bind(),
        logging_config={"log_level": "DEBUG", "encoding": "JSON", "logs_dir": str(tmp_path), "enable_access_log": True},
    )
    assert requests.get(url, headers={"x-request-id": "r1"}).json() == ["test", 2]
    serve.delete("default")
    lines = [json.loads(line) for line in next(tmp_path.iterdir()).read_text().splitlines()]
    assert [(line["request_id"], line["message"][:11]) for line in lines] == [("r1", "asked"), ("r1", "GET '/' 200")]
    eventually(lambda: mobula.available_resources().get("CPU") == 4)


@pytest.mark.long
def test_requests_are_refused_when_no_replica_starts_any_more(url):
    h = serve.run(saying(None, autoscaling_config={"min_replicas": 0}))
    with pytest.raises(serve.exceptions.DeploymentUnavailableError, match="no model"):
        h.remote().result()
    assert requests.get(url).status_code == 503
    assert serve.status().applications["default"].status == "UNHEALTHY"


def test_a_custom_policy_scales_by_the_metrics_of_replicas_and_ranks_follow():
    def policy(context, offset):
        wanted = context.aggregated_metrics.get("wanted", {}).values()
        return max(wanted, default=0) + offset, {}

    scaling = {"max_replicas": 3, "upscale_delay_s": 0, "metrics_interval_s": 0.01}
    scaling["policy"] = serve.config.AutoscalingPolicy(policy_function=policy, policy_kwargs={"offset": 1})

    @serve.deployment(autoscaling_config=scaling, user_config={})
    class Shard:
        def reconfigure(self, config, rank):
            self.rank = rank

        def record_autoscaling_stats(self):
            return {"wanted": 1}

        def __call__(self):
            return self.rank.rank, self.rank.local_rank, serve.get_replica_context().world_size

    h = serve.run(Shard.bind())
    eventually(lambda: {h.remote().result() for _ in range(4)} == {(0, 0, 2), (1, 1, 2)})


def test_arguments_may_be_refs_or_too_large_to_store():
    @serve.deployment
    class Size:
        async def __init__(self, data, refs):
            self.size = len(data) + len(await refs[0])

        def __call__(self):
            return self.size

    with pytest.warns(UserWarning, match="Serve stores at most 16 MiB"):
        assert serve.run(Size.bind(bytes(17 << 20), [mobula.put("abc")])).remote().result() == (17 << 20) + 3
    assert serve.run(Size.bind(bytes(3 << 20), [mobula.put("a")])).remote().result() == (3 << 20) + 1
