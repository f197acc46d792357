"""Serve survives the loss of its controller, of a proxy, of a node, and of the whole cluster."""

import json
import os
import shutil
import signal
import sys
import warnings

import pytest
import requests
import support.nodes
from serving import asking, children
from support.eventually import eventually

import mobula
from mobula import serve
from mobula.serve import _actors, _api
from mobula.util import state

APP = """
import os
import mobula
from mobula import serve

@serve.deployment(ray_actor_options={"num_cpus": 1})
class Where:
    def __call__(self):
        return f"{mobula.get_runtime_context().get_node_id()} {os.getpid()} {os.environ.get('STAGE')}"

app = Where.bind()
"""


class Nodes:
    """Nodes that the mobula program has started, by name."""

    def __init__(self, group):
        self.group = group
        self.root = group.directory
        self.named = {}

    def command(self, node, *words):
        return self.named[node].must(*words, cwd=self.root)

    def start(self, node, cpus):
        words = ["up", "--listen", "127.0.0.1"] if node == "head" else self.named["head"].join_arguments()
        self.named[node] = self.group.start(node, *words, "--cpus", str(cpus), env={"MOBULA_PYTHON": sys.executable})

    def deploy(self, node, replicas, deployment=None, **options):
        (self.root / "code").mkdir(exist_ok=True)
        (self.root / "code" / "where.py").write_text(APP)
        environment = {"working_dir": "code", "env_vars": {"STAGE": "live"}}
        deployments = [{"name": "Where", "num_replicas": replicas, **(deployment or {})}]
        entry = {"import_path": "where:app", "runtime_env": environment, "deployments": deployments}
        (self.root / "serve.yaml").write_text(
            json.dumps({"http_options": {"port": 0}, "applications": [entry], **options})
        )
        self.command(node, "serve", "deploy", "serve.yaml")
        shutil.rmtree(self.root / "code")


@pytest.fixture
def nodes(binary):
    with support.nodes.nodes(binary) as group:
        yield Nodes(group)
        mobula.shutdown()


def pid_of(class_name):
    with warnings.catch_warnings(action="ignore"):  # A killed node is missing from the listing.
        actors = state.list_actors(filters=[("state", "=", "ALIVE")], raise_on_missing_output=False)
    return next((a.pid for a in actors if a.class_name == class_name), None)


def places(url):
    """Returns the node and the process of each replica that answers."""
    answers = [requests.get(url).text.split() for _ in range(8)]
    return {(words[0], words[1]) for words in answers if words[2:] == ["live"]}


def is_running(replicas):
    app = serve.status().applications["default"]
    return app.status == "RUNNING" and app.deployments["Where"].replica_states == {"RUNNING": replicas}


def test_replicas_outlive_the_controller_and_the_proxy():
    mobula.init(num_cpus=2)
    try:
        url = serve.start(http_options={"port": 0}).root_url
        app = serve.deployment(lambda: str(os.getpid()), name="Pid", version="1")
        handle = serve.run(app.bind())
        replica, controller = handle.remote().result(), pid_of("ServeController")
        with asking(lambda: requests.get(url).text, lambda: handle.remote().result()) as answers:
            os.kill(controller, signal.SIGKILL)
            eventually(lambda: pid_of("ServeController") not in (None, controller))
            serve.run(app.options(max_ongoing_requests=3).bind())
        assert answers == {replica}

        controller, parent = pid_of("ServeController"), pid_of("ServeProxy")
        (proxy,) = children(parent)
        os.kill(controller, signal.SIGSTOP)
        try:
            os.kill(proxy, signal.SIGKILL)
            eventually(lambda: proxy not in children(parent))
            assert requests.get(url).text == replica
        finally:
            os.kill(controller, signal.SIGCONT)

        os.kill(int(replica), signal.SIGKILL)
        eventually(lambda: pid_of("ServeReplica") not in (None, int(replica)))
        assert requests.get(url).text == handle.remote().result() != replica
    finally:
        mobula.shutdown()


def test_a_start_does_not_join_a_serve_whose_program_has_exited():
    mobula.init(num_cpus=1)
    try:
        serve.start("Disabled", detached=False)
        _actors.kill(_actors.OWNER)
        eventually(lambda: _actors.find(_actors.OWNER) is None)
        assert serve.start(http_port=0).root_url
    finally:
        mobula.shutdown()


def test_the_controller_of_an_earlier_version_is_refused_and_can_be_shut_down():
    class ServeController:
        """Has the methods of commit 688c983 that share their names with today's."""

        async def start(self):
            return "running"

        def status(self): ...

        async def shutdown(self): ...

    mobula.init(num_cpus=1)
    try:
        earlier = _actors.create(ServeController, _actors.CONTROLLER, {})
        app = serve.deployment(lambda: None, name="Nothing").bind()
        for attempt in (
            serve.start,
            serve.status,
            lambda: serve.run(app),
            lambda: serve.handle.DeploymentHandle("Nothing", "default").remote(),
        ):
            with pytest.raises(serve.exceptions.RayServeException, match=r"earlier version.*mobula serve shutdown"):
                attempt()
        assert mobula.get(earlier.start.remote()) == "running"
        serve.shutdown()
        assert serve.start("Disabled").root_url is None
    finally:
        mobula.shutdown()


@pytest.mark.parametrize("controller_node", ["head", pytest.param("member", marks=pytest.mark.long)])
def test_a_drain_moves_replicas_and_loses_no_request(nodes, controller_node):
    nodes.start("head", 2)
    nodes.start("member", 2)
    nodes.deploy(controller_node, 2, proxy_location="EveryNode")
    mobula.init(str(nodes.root / "head"))
    head = mobula.get_runtime_context().get_node_id()
    urls = _api.call("proxy_urls")
    (member,) = urls.keys() - {head}
    assert [requests.get(f"{url}/-/healthz").text for url in urls.values()] == ["success"] * 2
    eventually(lambda: {node for node, _ in places(urls[member])} == {head, member})
    with asking(lambda: requests.get(urls[head]).status_code) as statuses:
        nodes.command("head", "drain", member, "--timeout", "120s")
    assert statuses == {200}
    eventually(lambda: is_running(2) and list(serve.status().proxies) == [head])
    assert {node for node, _ in places(urls[head])} == {head}


@pytest.mark.long
@pytest.mark.parametrize("how", ["kill", "down", "drain"])
@pytest.mark.short_lease
def test_an_application_outlives_the_node_from_which_it_was_deployed(nodes, how):
    nodes.start("head", 2)
    nodes.start("member", 2)
    nodes.deploy("member", 2, proxy_location="HeadOnly")
    mobula.init(str(nodes.root / "head"))
    head = mobula.get_runtime_context().get_node_id()
    assert list(serve.status().proxies) == [head]
    url = serve.connect().root_url
    handle = serve.get_app_handle("default")
    before = eventually(lambda: len(found := places(url)) == 2 and found)
    (staying,) = [place for place in before if place[0] == head]
    ((member, _),) = before - {staying}
    handle.remote().result()
    if how == "kill":
        nodes.named["member"].kill()
    elif how == "down":
        nodes.named["member"].down()
    else:
        with asking(lambda: requests.get(url).status_code, lambda: handle.remote().result().split()[2]) as answers:
            nodes.command("head", "drain", member, "--timeout", "120s")
        assert answers == {200, "live"}
    after = eventually(lambda: len(found := places(url)) == 2 and found != before and found)
    assert staying in after
    eventually(lambda: is_running(2))
    assert handle.remote().result().startswith(head)


@pytest.mark.long
@pytest.mark.short_lease
def test_a_replica_in_a_placement_group_outlives_the_node_of_its_launcher(nodes):
    nodes.start("head", 2)
    nodes.start("member", 0)
    nodes.deploy("member", 1, {"placement_group_bundles": [{"CPU": 1}, {"CPU": 1}]}, proxy_location="HeadOnly")
    mobula.init(str(nodes.root / "head"))
    url = serve.connect().root_url
    launcher = pid_of("ServeLauncher")
    before = places(url)
    nodes.named["member"].kill()
    eventually(lambda: pid_of("ServeLauncher") not in (None, launcher) and is_running(1))
    assert places(url) == before
    serve.delete("default")
    eventually(lambda: mobula.available_resources().get("CPU") == 2)


@pytest.mark.long
def test_applications_come_back_after_a_restart(nodes):
    nodes.start("head", 2)
    nodes.deploy("head", 1)
    nodes.named["head"].down()
    nodes.start("head", 2)
    mobula.init(str(nodes.root / "head"))
    eventually(lambda: pid_of("ServeReplica"))  # without a call of Serve
    eventually(lambda: is_running(1) and list(serve.status().proxies.values()) == ["HEALTHY"])
    assert places(serve.connect().root_url)
    assert "where:app" in nodes.command("head", "serve", "config")


@pytest.mark.long
def test_serve_that_is_not_detached_stops_with_its_program(nodes):
    nodes.start("head", 2)
    mobula.init(str(nodes.root / "head"))
    serve.start("Disabled", detached=False)
    serve.run(serve.deployment(lambda: None, name="Nothing").bind())
    mobula.shutdown()
    mobula.init(str(nodes.root / "head"))
    eventually(lambda: not serve.status().applications and not pid_of("ServeReplica"))
