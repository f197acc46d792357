"""The Helm chart: its cluster outlives the deletion of any one pod, the loss of a volume, and an upgrade."""

import base64
import json
import os
import secrets
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest
from harness.kubectl import Namespace, Object
from harness.layout import CHECKOUT
from harness.waiting import wait_for

SERVERS = "app.kubernetes.io/component=server"
MEMBERS = "app.kubernetes.io/component=member"
SMALL = {"requests": {"cpu": "50m", "memory": "100Mi"}}

CREATE = """
import ray

@ray.remote(num_cpus=0.1, max_restarts=-1, max_task_retries=-1)
class Greeter:
    def greet(self):
        return "hello"

ray.init(namespace="chart")
ray.get(Greeter.options(name="greeter", lifetime="detached").remote().greet.remote())
"""

USE = """
import ray

ray.init(namespace="chart")
assert ray.get(ray.get_actor("greeter").greet.remote(), timeout=120) == "hello"
assert ray.get(ray.remote(lambda: 6 * 7).remote(), timeout=120) == 42
"""


@dataclass(frozen=True, slots=True)
class Release:
    """An installation of the chart, named "demo"."""

    kube: Namespace

    def upgrade(self, **values: object) -> subprocess.CompletedProcess[str]:
        """Installs or upgrades the release. The values are added to those of earlier calls."""
        command = [
            "helm",
            "upgrade",
            "demo",
            f"{CHECKOUT}/deploy/helm/mobula",
            "--install",
            "--reuse-values",
            "--values=-",
        ]
        return subprocess.run(
            [*command, f"--namespace={self.kube.name}"],
            input=json.dumps(values),
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )

    def install(self, servers: int) -> None:
        """Installs the release, or changes its number of servers."""
        storage = {"className": self.kube.name}
        done = self.upgrade(
            servers={"replicas": servers, "resources": SMALL, "storage": storage},
            groups={"workers": {"resources": SMALL}},
        )
        assert done.returncode == 0, done.stderr

    def await_rollout(self) -> None:
        for workload in ("statefulset/demo-server", "deployment/demo-workers"):
            self.kube.run("rollout", "status", workload, "--timeout=300s")

    def secrets(self) -> dict[str, str]:
        return {key: base64.b64decode(value).decode() for key, value in self.kube.get("secret/demo")["data"].items()}

    def request(self, path: str, body: Object | None = None) -> Any:
        """Calls the HTTP API through the Service."""
        url = f"http://demo.{self.kube.name}.svc.cluster.local:8265{path}"
        headers = {"Authorization": f"Bearer {self.secrets()['token']}", "Content-Type": "application/json"}
        request = urllib.request.Request(url, None if body is None else json.dumps(body).encode(), headers)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as answer:
            return json.load(answer)

    def answers(self) -> bool:
        """Reports whether the Service leads to a running server. Its endpoints lag behind the pods."""
        try:
            return bool(self.request("/api/version"))
        except OSError:
            return False

    def run(self, program: str) -> str:
        """Runs a program as a job that must succeed, and returns the job's path."""
        wait_for("the Service answers", self.answers)
        submission = {"entrypoint": 'python -c "$PROGRAM"', "runtime_env": {"env_vars": {"PROGRAM": program}}}
        path = "/api/jobs/" + self.request("/api/jobs/", submission)["submission_id"]
        job = wait_for("the job has finished", lambda: (j := self.request(path))["end_time"] and j)
        assert job["status"] == "SUCCEEDED", job["message"]
        return path

    def await_ready(self) -> tuple[list[Object], list[Object]]:
        return self.kube.ready_pods(SERVERS, 3), self.kube.ready_pods(MEMBERS, 2)


def add_volume(kube: Namespace) -> None:
    """Adds an empty volume to the storage class that has the namespace's name."""
    path = tempfile.mkdtemp(dir="/var/lib")
    os.chown(path, 1000, 1000)  # fsGroup does not apply to a hostPath.
    spec = {
        "storageClassName": kube.name,
        "capacity": {"storage": "10Gi"},
        "accessModes": ["ReadWriteOnce"],
        "hostPath": {"path": path},
    }
    kube.apply(
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": secrets.token_hex(8)}, "spec": spec}
    )


@pytest.fixture
def release(kube: Namespace) -> Iterator[Release]:
    """Prepares a namespace that has three volumes, and enforces the restricted Pod Security Standard."""
    kube.run("label", "namespace", kube.name, "pod-security.kubernetes.io/enforce=restricted")
    for _ in range(3):
        add_volume(kube)
    yield Release(kube)
    # They would replace the pods that the namespace's clean-up deletes.
    kube.run("delete", "statefulsets,deployments", "--all")


def test_the_cluster_outlives_every_pod_a_volume_and_an_upgrade(kube: Namespace, release: Release) -> None:
    release.install(servers=3)
    servers, members = release.await_ready()
    first_job = release.run(CREATE)
    generated = release.secrets()
    authority = kube.exec(servers[0], "sha256sum", "/var/lib/mobula/node/authority")

    for pod in [*servers, *members]:
        name = pod["metadata"]["name"]
        kube.run("delete", "pod", name)
        release.run(USE)
        now, _ = release.await_ready()
        assert pod["status"]["podIP"] not in [server["status"]["podIP"] for server in now]

    # Server 0 hangs, so that it is killed without a drain, and loses its volume. While it waits for another volume, a
    # new member joins.
    kube.exec(servers[0], "bash", "-c", "kill -STOP $(< /var/lib/mobula/node/pid)")
    kube.run("delete", "persistentvolumeclaim", "data-demo-server-0", "--wait=false")
    kube.run("delete", "pod", "demo-server-0", "--grace-period=0", "--force")
    kube.run("delete", "pod", kube.pods(MEMBERS)[0]["metadata"]["name"])
    kube.ready_pods(MEMBERS, 2)
    release.run(USE)
    assert kube.get("pod/demo-server-0")["status"]["phase"] == "Pending"
    add_volume(kube)
    servers, members = release.await_ready()
    assert kube.exec(servers[0], "sha256sum", "/var/lib/mobula/node/authority") == authority
    listing = ["mobula", "controlplane", "servers", "--json"]
    wait_for("the old server 0 is replaced", lambda: len(json.loads(kube.exec(servers[0], *listing))["servers"]) == 3)
    assert [pod["status"]["containerStatuses"][0]["restartCount"] for pod in [*servers, *members]] == [0] * 5

    assert "cannot be lowered" in release.upgrade(servers={"replicas": 1}).stderr
    done = release.upgrade(drainTimeoutSeconds=45)  # This replaces all pods.
    assert done.returncode == 0, done.stderr
    release.await_rollout()
    release.run(USE)
    assert release.secrets() == generated
    assert release.request(first_job)["status"] == "SUCCEEDED"


def test_one_server_becomes_three_and_a_new_installation_keeps_the_state(kube: Namespace, release: Release) -> None:
    release.install(servers=1)
    release.await_rollout()
    release.run(CREATE)
    release.install(servers=3)
    release.await_rollout()
    release.run(USE)

    subprocess.run(["helm", "uninstall", "demo", f"--namespace={kube.name}"], timeout=300, check=True)
    wait_for("the pods are gone", lambda: not kube.run("get", "pods", "--output=name"), interval=2)
    release.install(servers=3)
    release.await_rollout()
    release.run(USE)
