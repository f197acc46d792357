"""The autoscaler in the head pod of a RayCluster, under the real operator."""

import pytest
from harness.kubectl import Namespace, Object, example
from harness.waiting import wait_for

HEAD = "ray.io/node-type=head"
WORKERS = "ray.io/node-type=worker"

# The head has no CPU, so each actor needs a worker pod.
START_ACTORS = """
import ray

@ray.remote(num_cpus=1)
class Resident:
    def pod(self):
        return ray.get_runtime_context().get_node_labels()["mobula.dev/instance"]

ray.init(namespace="test")
actors = [Resident.options(name=name, lifetime="detached").remote() for name in "ab"]
print(*ray.get([actor.pod.remote() for actor in actors], timeout=240))
"""


def kill_actor(kube: Namespace, head: Object, name: str) -> None:
    kube.python(head, f"import ray; ray.init(namespace='test'); ray.kill(ray.get_actor('{name}'))")


def worker_names(kube: Namespace) -> list[str]:
    return sorted(pod["metadata"]["name"] for pod in kube.pods(WORKERS))


@pytest.mark.usefixtures("kuberay")
def test_a_ray_cluster_grows_with_its_actors_and_shrinks_without_them(kube: Namespace) -> None:
    (cluster,) = example("cluster.yaml")
    spec = cluster["spec"]
    spec["enableInTreeAutoscaling"] = True
    spec["autoscalerOptions"] = {"idleTimeoutSeconds": 3, "resources": {"requests": {"cpu": "50m"}}}
    spec["headGroupSpec"]["rayStartParams"]["num-cpus"] = "0"
    spec["workerGroupSpecs"][0]["replicas"] = 0
    kube.apply(cluster)
    (head,) = kube.ready_pods(HEAD, 1)

    pod_a, pod_b = kube.python(head, START_ACTORS).split()[-2:]
    assert worker_names(kube) == sorted([pod_a, pod_b])
    wait_for("ray status shows the group", lambda: "workers: 2 running" in kube.exec(head, "ray", "status"))

    kill_actor(kube, head, "a")
    wait_for("only the pod of the other actor is left", lambda: worker_names(kube) == [pod_b])
    kill_actor(kube, head, "b")

    def is_empty() -> bool:
        (group,) = kube.get("raycluster/example")["spec"]["workerGroupSpecs"]
        return group["replicas"] == 0 and not group["scaleStrategy"].get("workersToDelete") and not worker_names(kube)

    wait_for("the group has no replica, and no worker to delete", is_empty)
    scheduled = kube.run(
        "get", "events", "--field-selector=reason=Scheduled", "--output=jsonpath={.items[*].involvedObject.name}"
    ).split()
    assert set(scheduled) <= {head["metadata"]["name"], pod_a, pod_b}, "the operator has replaced a pod"
    assert pod_a in scheduled
    assert [c["restartCount"] for c in kube.pods(HEAD)[0]["status"]["containerStatuses"]] == [0, 0]
