"""Ray's own commands and functions for the state, the logs and Serve."""

from __future__ import annotations

import json
import sys
from typing import Any

import pytest
import requests
import yaml
from support.eventually import eventually
from support.nodes import nodes

import mobula
from mobula.util.placement_group import placement_group

LIST_ALL = """
import json
from ray.util import state
from ray.util.state.common import StateResource

rows = {}
for resource in StateResource:
    function = getattr(state, "list_" + resource.value, None) or getattr(state.api, "list_" + resource.value)
    brief, detailed = function(), function(detail=True)
    rows[resource.value] = [row if isinstance(row, dict) else row.asdict() for row in detailed]
    assert brief, resource
print(json.dumps(rows, default=str))
"""

# Ray finds the address of the log routes only through its gRPC protocol, so this program replaces that one step.
READ_LOGS = """
import os, sys
from ray.util.state import api

api.ray_address_to_api_server_url = lambda address: os.environ["RAY_API_SERVER_ADDRESS"]
node, actor = sys.argv[1:]
assert api.list_logs(node_id=node, glob_filter="worker-*.out")["worker_out"]
print("".join(api.get_log(actor_id=actor, errors="replace")), end="")
"""

WORD = """
from ray import serve

@serve.deployment(num_replicas="auto", ray_actor_options={"num_cpus": 0})
def word():
    return "hello"

app = word.bind()
"""


def printed(done) -> str:
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def head(binary):
    with nodes(binary) as group:
        first = group.start("head", "up", "--listen", "127.0.0.1", env={"MOBULA_PYTHON": sys.executable})
        group.start("member", *first.join_arguments(), "--listen", "127.0.0.1")
        yield first


@pytest.fixture(scope="module")
def work(head):
    """A job that has one of everything."""

    @mobula.remote(num_cpus=0)
    class Greeter:
        def greet(self):
            sys.stdout.buffer.write(b"caf\xe9\n")
            sys.stdout.flush()

    @mobula.remote(runtime_env={"env_vars": {"KEY": "value"}}, max_retries=0)
    def fail():
        raise ValueError("as intended")

    mobula.init(str(head.directory), log_to_driver=False)
    greeter = Greeter.options(name="greeter").remote()
    failed = fail.remote()
    group = placement_group([{"CPU": 0.1}])
    never = fail.options(resources={"missing": 1}).remote()
    mobula.get([greeter.greet.remote(), group.ready()])
    mobula.wait([failed])
    yield greeter, failed, never, mobula.put(bytes(1 << 20))
    mobula.shutdown()


def test_rays_classes_accept_every_row(ray, work):
    rows: dict[str, list[dict[str, Any]]] = json.loads(printed(ray.python("-c", LIST_ALL)))
    assert sorted(node["is_head_node"] for node in rows["nodes"]) == [False, True]
    assert [(actor["class_name"], actor["state"]) for actor in rows["actors"]] == [("Greeter", "ALIVE")]
    assert ("fail", "TASK_EXECUTION_EXCEPTION") in [(task["name"], task["error_type"]) for task in rows["tasks"]]
    assert max(row["object_size"] for row in rows["objects"]) >= 1 << 20
    assert [group["bundles"][0]["unit_resources"] for group in rows["placement_groups"]] == [{"CPU": 0.1}]
    assert {"env_vars": {"KEY": "value"}} in [row["runtime_env"] for row in rows["runtime_envs"]]


def test_ray_list_get_and_summary(ray, work):
    (actor,) = json.loads(printed(ray.command("list", "actors", "--filter", "state=alive", "--format", "json")))
    assert yaml.safe_load(printed(ray.command("get", "actors", actor["actor_id"])))[0]["name"] == "greeter"
    assert "Total: 1" in printed(ray.command("list", "tasks", "--filter", "state=FAILED"))
    assert "Greeter.greet" in printed(ray.command("summary", "tasks"))
    assert "ALIVE: 1" in printed(ray.command("summary", "actors"))
    assert "LOCAL_REFERENCE" in printed(ray.command("summary", "objects"))
    refused = ray.command("list", "nodes", "--limit", "10001")
    assert (refused.returncode, "from 1 to 10000" in refused.stderr) == (2, True)


def test_rays_functions_read_a_log_that_is_not_utf8(ray, head, work):
    (actor,) = json.loads(printed(head.run("ray", "list", "actors", "--filter", "name=greeter", "--format", "json")))
    eventually(
        lambda: (
            "caf\N{REPLACEMENT CHARACTER}\n"
            in printed(ray.python("-c", READ_LOGS, actor["node_id"], actor["actor_id"]))
        )
    )


def test_serve_deploy_status_and_shutdown(ray, head, tmp_path):
    def serve(*words: str) -> str:
        return printed(ray.python("-c", "from ray.serve.scripts import cli; cli()", *words, cwd=tmp_path))

    def deploy(import_path: str) -> dict[str, Any]:
        config = {
            "http_options": {"host": "127.0.0.1", "port": 0},
            "applications": [{"name": "word", "import_path": import_path}],
        }
        (tmp_path / "config.yaml").write_text(yaml.safe_dump(config))
        serve("deploy", "config.yaml")
        eventually(lambda: details()["applications"]["word"]["status"] != "DEPLOYING")
        return yaml.safe_load(serve("status"))["applications"]["word"]

    def details() -> dict[str, Any]:
        return json.loads(head.call("GET", "/api/serve/applications/")[1])

    (head.directory.parent / "word.py").write_text(WORD)
    assert yaml.safe_load(serve("status")) == {"proxies": {}, "applications": {}, "target_capacity": None}
    assert deploy("missing:app")["status"] == "DEPLOY_FAILED"
    running = deploy("word:app")
    assert (running["status"], running["deployments"]["word"]["replica_states"]) == ("RUNNING", {"RUNNING": 1})
    assert yaml.safe_load(serve("config")) == {"name": "word", "import_path": "word:app"}
    eventually(lambda: [proxy["status"] for proxy in details()["proxies"].values()] == ["HEALTHY", "HEALTHY"])
    for proxy in details()["proxies"].values():
        assert requests.get(proxy["url"] + "/-/routes", timeout=60).json() == {"/": "word"}
    assert deploy("word:app") == running
    assert "Sent shutdown request" in serve("shutdown", "-y")
    assert details()["applications"] == {}
