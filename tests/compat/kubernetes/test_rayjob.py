"""A RayJob under the unmodified KubeRay operator. By default, a pod of its own submits it."""

import pytest
from harness.kubectl import Namespace, Object, example
from harness.waiting import wait_for

pytestmark = pytest.mark.usefixtures("kuberay")


def run(kube: Namespace, code: Object, job: Object) -> Object:
    """Runs a RayJob, and returns its final status."""
    kube.apply(code, job)
    kube.wait("rayjob/squares", "jsonpath={.status.endTime}")
    status: Object = kube.get("rayjob/squares")["status"]
    return status


def without_workers(job: Object) -> Object:
    """Lets a job's tasks run on the head, which is ready sooner than a whole cluster."""
    del job["spec"]["rayClusterSpec"]["workerGroupSpecs"]
    job["spec"]["rayClusterSpec"]["headGroupSpec"]["rayStartParams"] = {}
    return job


def test_a_job_succeeds_and_its_cluster_is_deleted(kube: Namespace) -> None:
    status = run(kube, *example("job.yaml"))
    assert (status["jobDeploymentStatus"], status["jobStatus"]) == ("Complete", "SUCCEEDED"), status
    assert "The sum is 328350" in kube.run("logs", "job/squares")
    wait_for(
        "the cluster's pods are gone",
        lambda: not kube.run("get", "pods", "--selector=ray.io/is-ray-node=yes", "--output=name"),
        interval=2,
    )


def test_a_job_fails_with_the_error_of_its_task(kube: Namespace) -> None:
    code, job = example("job.yaml")
    code["data"]["squares.py"] = code["data"]["squares.py"].replace("n * n", "n / 0")
    status = run(kube, code, without_workers(job))
    assert (status["jobDeploymentStatus"], status["jobStatus"], status["reason"]) == (
        "Failed",
        "FAILED",
        "AppFailed",
    ), status
    assert "ZeroDivisionError" in status["message"]
    assert "ZeroDivisionError" in kube.run("logs", "job/squares")


def test_the_operator_submits_a_job_itself(kube: Namespace) -> None:
    code, job = example("job.yaml")
    job["spec"]["submissionMode"] = "HTTPMode"
    status = run(kube, code, without_workers(job))
    assert (status["jobDeploymentStatus"], status["jobStatus"]) == ("Complete", "SUCCEEDED"), status


def test_a_sidecar_submits_a_job(kube: Namespace) -> None:
    """The program waits until KubeRay has seen it run.

    If the sidecar exited earlier, the head's pod would never become ready.
    """
    code, job = example("job.yaml")
    job["spec"]["submissionMode"] = "SidecarMode"
    code["data"]["squares.py"] += "import time\nwhile not os.path.exists('/tmp/seen'):\n    time.sleep(0.2)\n"
    kube.apply(code, without_workers(job))
    kube.wait("rayjob/squares", "jsonpath={.status.jobStatus}=RUNNING")
    kube.exec(kube.pods("ray.io/node-type=head")[0], "touch", "/tmp/seen")
    kube.wait("rayjob/squares", "jsonpath={.status.endTime}")
    status = kube.get("rayjob/squares")["status"]
    assert (status["jobDeploymentStatus"], status["jobStatus"]) == ("Complete", "SUCCEEDED"), status
