"""A RayCluster under the unmodified KubeRay operator."""

import json
import time
from pathlib import Path

import pytest
from harness.kubectl import Namespace, Object, example
from harness.waiting import wait_for

pytestmark = pytest.mark.usefixtures("kuberay")

HEAD = "ray.io/node-type=head"
WORKERS = "ray.io/node-type=worker"

# Prints, for each live node, the pod and the group in its labels and what a task finds there. A large value travels to
# every node.
SURVEY = """
import json, os, socket
import ray

@ray.remote
def look(value):
    return {"host": socket.gethostname(), "ip": ray.util.get_node_ip_address(), "bytes": len(value),
        "token": "RAY_AUTH_TOKEN" in os.environ}

ray.init()
value = ray.put(bytes(1_000_000))
found = {}
for node in ray.nodes():
    if node["Alive"]:
        pod = node["Labels"]["mobula.dev/instance"]
        seen = ray.get(look.options(label_selector={"mobula.dev/instance": pod}).remote(value))
        found[pod] = {"group": node["Labels"]["ray.io/node-group"], "cpus": node["Resources"]["CPU"], **seen}
print(json.dumps(found))
"""


def assert_tasks_run_in(kube: Namespace, pods: list[Object], driver: Object) -> None:
    def expected(pod: Object) -> Object:
        name = pod["metadata"]["name"]
        group = pod["metadata"]["labels"]["ray.io/group"]
        return {
            "group": group,
            "cpus": 1,
            "host": name,
            "ip": pod["status"]["podIP"],
            "bytes": 1_000_000,
            "token": False,
        }

    assert json.loads(kube.python(driver, SURVEY)) == {pod["metadata"]["name"]: expected(pod) for pod in pods}


def start(kube: Namespace, cluster: Object) -> tuple[Object, Object]:
    """Creates a cluster, and returns its head and its worker once both are ready."""
    started = time.monotonic()
    kube.apply(cluster)
    kube.wait("raycluster/example", "jsonpath={.status.state}=ready")
    print(f"The RayCluster was ready after {time.monotonic() - started:.0f} s.")
    return kube.ready_pods(HEAD, 1)[0], kube.ready_pods(WORKERS, 1)[0]


def replace_head(kube: Namespace, head: Object, *flags: str) -> Object:
    """Deletes the head's pod, and returns the next head once the worker has joined it."""
    kube.run("delete", "pod", head["metadata"]["name"], *flags)
    [head] = kube.ready_pods(HEAD, 1)
    wait_for("the worker has joined the new head", lambda: kube.exec(head, "ray", "status").count("node_") == 2)
    return head


def test_a_cluster_runs_tasks_and_its_worker_joins_the_next_head(kube: Namespace) -> None:
    [cluster] = example("cluster.yaml")
    head, worker = start(kube, cluster)
    assert "httpGet" in head["spec"]["containers"][0]["readinessProbe"]
    assert_tasks_run_in(kube, [head, worker], driver=head)
    assert_tasks_run_in(kube, [head, worker], driver=worker)
    remote_driver = (
        """import ray; ray.init("ray://example-head-svc:10001"); print(ray.get(ray.remote(lambda: 42).remote()))"""
    )
    assert kube.python(worker, remote_driver).split() == ["42"]
    assert "ray_resources" in kube.exec(worker, "wget", "-qO-", "http://example-head-svc:8080/metrics")
    assert "http://127.0.0.1:8265/" in kube.run(
        "exec", "service/example-head-svc", "--", "mobula", "dashboard", "--no-browser"
    )

    head = replace_head(kube, head, "--now")
    [survivor] = kube.ready_pods(WORKERS, 1)
    assert survivor["metadata"]["uid"] == worker["metadata"]["uid"]
    assert survivor["status"]["containerStatuses"][0]["restartCount"] == 0
    assert_tasks_run_in(kube, [head, worker], driver=head)


ECHO = """
import ray
from ray.experimental import internal_kv

@ray.remote(max_restarts=-1)
class Echo:
    def say(self, text):
        return text

ray.init(namespace="kept")
"""


def test_a_head_with_a_volume_keeps_its_state(kube: Namespace) -> None:
    """The manifest also names an old version of Ray, for which KubeRay's probes use wget."""
    [cluster] = example("cluster.yaml")
    cluster["spec"]["rayVersion"] = "2.52.0"
    cluster["spec"]["gcsFaultToleranceOptions"] = {"backend": "rocksdb"}
    # The cluster has no storage class. The kubelet applies fsGroup to a local volume, as it does to a cloud's disk.
    cluster["spec"]["headGroupSpec"]["template"]["spec"]["securityContext"] = {"fsGroup": 2000}
    kube.apply(local_volume(kube.name, claim="example-gcs-pvc"))
    head, worker = start(kube, cluster)
    assert "wget" in head["spec"]["containers"][0]["readinessProbe"]["exec"]["command"][-1]
    kube.exec(head, "ray", "job", "submit", "--submission-id=before", "--", "true")
    create = (
        'ray.get(Echo.options(name="echo", lifetime="detached").remote().say.remote("")); '
        'internal_kv._internal_kv_put(b"key", b"value")'
    )
    kube.python(head, ECHO + create)

    head = replace_head(kube, head)
    read = (
        """print(ray.get(ray.get_actor("echo").say.remote("hello")), internal_kv._internal_kv_get(b"key").decode())"""
    )
    assert kube.python(head, ECHO + read).split() == ["hello", "value"]
    assert "succeeded" in kube.exec(head, "ray", "job", "status", "before")
    assert "The log is gone" in kube.exec(head, "ray", "job", "logs", "before")
    assert_tasks_run_in(kube, [head, worker], driver=head)


def local_volume(namespace: str, claim: str) -> Object:
    """Returns a PersistentVolume for a claim, in a new directory of the node."""
    directory = Path("/var/lib/volumes", namespace, claim)
    directory.mkdir(parents=True)
    any_node = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}
    spec = {
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"],
        "claimRef": {"namespace": namespace, "name": claim},
        "local": {"path": str(directory)},
        "nodeAffinity": {"required": any_node},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"{namespace}-{claim}"}, "spec": spec}


def test_a_head_without_auth_options_says_what_to_add(kube: Namespace) -> None:
    [cluster] = example("cluster.yaml")
    del cluster["spec"]["authOptions"], cluster["spec"]["workerGroupSpecs"]
    kube.apply(cluster)
    [head] = wait_for("the head's pod exists", lambda: kube.pods(HEAD))
    name = head["metadata"]["name"]
    kube.wait(f"pod/{name}", "jsonpath={.status.containerStatuses[0].lastState.terminated.exitCode}=1")
    wait_for("the log names the option", lambda: "authOptions: {mode: token}" in kube.run("logs", name))
