"""Fixtures for tests that run inside the namespaces of `python -m harness`."""

import secrets
import socket
import subprocess
from collections.abc import Generator, Iterator

import pytest
from harness.kubectl import Namespace, has_condition
from harness.layout import IMAGE_ARCHIVE, KUBERAY, LOGS, NODE_NAME
from harness.waiting import wait_for


def pytest_sessionstart() -> None:
    if socket.gethostname() != NODE_NAME:
        raise pytest.UsageError(
            "These tests need a cluster of their own. Run `make kubernetes-test`, or see `python -m harness`."
        )


@pytest.fixture(scope="session")
def image() -> None:
    """Loads what `make image` has built. Pods name it mobula:dev."""
    subprocess.run(["ctr", "--namespace=k8s.io", "images", "import", IMAGE_ARCHIVE], check=True)


@pytest.fixture
def kube(image: None) -> Iterator[Namespace]:
    """A new Kubernetes namespace. Its pods are gone before the next test starts."""
    namespace = Namespace(f"test-{secrets.token_hex(3)}")
    namespace.run("create", "namespace", namespace.name)
    try:
        namespace.wait("serviceaccount/default", "create")
        yield namespace
    finally:
        namespace.run("delete", "namespace", namespace.name, "--wait=false")
        namespace.run("delete", "pods", "--all", "--now", "--wait=false")
        wait_for("the pods are gone", lambda: not namespace.run("get", "pods", "--output=name"), interval=2)


@pytest.fixture(scope="session")
def kuberay() -> Iterator[None]:
    """Runs the unmodified KubeRay operator, as a process on the node."""
    cluster = Namespace("default")
    resources = ("rayclusters", "rayjobs", "rayservices")
    for resource in resources:
        if not cluster.run("get", f"crd/{resource}.ray.io", "--ignore-not-found", "--output=name"):
            cluster.run("create", "--validate=false", f"--filename={KUBERAY}/ray.io_{resource}.yaml")
    wait_for(
        "the resources are served",
        lambda: all(has_condition(cluster.get(f"crd/{name}.ray.io"), "Established") for name in resources),
    )
    flags = ["--enable-leader-election=false", "--metrics-addr=0", "--health-probe-bind-address=0"]
    flags.append("--feature-gates=GCSFaultToleranceEmbeddedStorage=true")  # It allows a volume for the head.
    with (
        open(LOGS / "ray-operator.log", "ab") as log,
        subprocess.Popen([KUBERAY / "ray-operator", *flags], stdout=log, stderr=log) as operator,
    ):
        try:
            yield
        finally:
            operator.kill()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Adds the events and the logs of a test's namespace to the report of its failure."""
    report = yield
    if report.failed and report.when == "call" and isinstance(namespace := item.funcargs.get("kube"), Namespace):
        report.sections.append(("Kubernetes", namespace.describe()))
    return report
