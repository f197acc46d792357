"""The routes below /api/serve, through the commands of ``mobula ray serve``."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
import yaml
from support.eventually import eventually
from support.nodes import environment, nodes

from mobula.serve import _rest
from mobula.serve._manifest import parse_manifest

WORD = """
import os
from ray import serve

def build(args):
    answer = lambda: {"word": args["word"], "pid": os.getpid(), "token": os.environ.get("RAY_AUTH_TOKEN")}
    return serve.deployment(answer, name="Word").bind()
"""
VARIABLES = {"MOBULA_PYTHON": sys.executable, "RAY_AUTH_TOKEN": "the secret of the cluster"}


class Head:
    def __init__(self, group, node):
        self.group = group
        self.node = node
        self.cwd = node.directory.parent

    def run(self, *words):
        env = environment(MOBULA_ADDRESS=str(self.node.directory), **VARIABLES)
        return subprocess.run(
            [self.node.binary, *words], env=env, cwd=self.cwd, capture_output=True, text=True, check=True
        )

    def request(self, method, **options):
        headers = {"X-Ray-Authorization": "Bearer " + self.node.token}
        return requests.request(
            method, self.node.url + "/api/serve/applications/", headers=headers, timeout=120, **options
        )

    def deploy(self, *applications):
        config = {"http_options": {"host": "127.0.0.1", "port": 0}, "applications": list(applications)}
        (self.cwd / "config.yaml").write_text(yaml.safe_dump(config))
        self.run("ray", "serve", "deploy", "config.yaml")

    def statuses(self):
        return {name: app["status"] for name, app in self.request("GET").json()["applications"].items()}


@pytest.fixture
def head(binary):
    with nodes(binary) as group:
        node = group.start("head", "up", "--listen", "127.0.0.1", "--cpus", "2", "--gpus", "0", env=VARIABLES)
        yield Head(group, node)
        node.down("--force")


def test_by_default_every_node_has_a_proxy_that_other_machines_reach():
    def options(**config):
        given = _rest.http_options(parse_manifest({"applications": [], **config}))
        return given.host, given.port, given.location

    assert options() == ("0.0.0.0", 8000, "EveryNode")
    assert options(proxy_location="HeadOnly", http_options={"host": "::1"}) == ("::1", 8000, "HeadOnly")
    assert options(proxy_location="Disabled")[0] is None


def test_a_file_waits_for_a_worker_while_the_proxy_is_healthy_and_an_earlier_version_serves(head):
    def deploy(word, **resources):
        options = {"name": "Word", "ray_actor_options": {"num_cpus": 0, "resources": resources}}
        head.deploy({"name": "word", "import_path": "word:build", "args": {"word": word}, "deployments": [options]})
        eventually(
            lambda: f"'{next(iter(resources))}'" in head.request("GET").json()["applications"]["word"]["message"],
            pause=0.2,
        )
        assert head.statuses() == {"word": "DEPLOYING"}

    (head.cwd / "word.py").write_text(WORD)
    deploy("one", card=1)
    (url,) = eventually(
        lambda: [
            proxy["url"] for proxy in head.request("GET").json()["proxies"].values() if proxy["status"] == "HEALTHY"
        ]
    )
    eventually(lambda: requests.get(url + "/-/healthz", timeout=60).text == "success")
    with ThreadPoolExecutor(1) as threads:
        early = threads.submit(requests.get, url, timeout=60)
        head.group.start(
            "worker", *head.node.join_arguments(), "--cpus", "1", "--gpus", "0", "--resource", "card=1", env=VARIABLES
        )
        assert early.result().json()["word"] == "one"
    eventually(lambda: head.statuses() == {"word": "RUNNING"})
    deploy("two", absent=1)
    assert requests.get(url, timeout=60).json()["word"] == "one"


def test_a_file_is_deployed_after_the_answer(head):
    (head.cwd / "word.py").write_text(WORD)
    word = {"name": "word", "import_path": "word:build", "args": {"word": "one"}}
    refused = head.request("PUT", json={"applications": [word, word]})
    assert (refused.status_code, "two applications" in refused.text) == (400, True)

    head.deploy(word)
    eventually(lambda: head.statuses() != {"word": "DEPLOYING"})
    details = head.request("GET").json()
    assert details["applications"]["word"]["status"] == "RUNNING", details
    assert details["proxy_location"] == "EveryNode"
    (url,) = eventually(
        lambda: [
            proxy["url"] for proxy in head.request("GET").json()["proxies"].values() if proxy["status"] == "HEALTHY"
        ]
    )
    first = requests.get(url, timeout=60).json()
    assert first == {"word": "one", "pid": first["pid"], "token": None}
    assert requests.get(url + "/-/healthz", timeout=60).text == "success"
    status = yaml.safe_load(head.run("ray", "serve", "status").stdout)
    assert status["applications"]["word"]["deployments"]["Word"]["replica_states"] == {"RUNNING": 1}
    assert yaml.safe_load(head.run("ray", "serve", "config").stdout) == word

    head.deploy({**word, "import_path": "missing:app"})
    eventually(lambda: head.statuses() == {"word": "DEPLOY_FAILED"})
    assert "there is no module missing" in head.run("ray", "serve", "status", "--name", "word").stdout
    assert requests.get(url, timeout=60).json() == first

    head.run("ray", "serve", "shutdown", "-y")
    assert head.request("GET").json() == {
        "controller_info": {},
        "proxies": {},
        "applications": {},
        "target_capacity": None,
    }
