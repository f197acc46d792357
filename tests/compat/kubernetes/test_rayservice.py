"""A RayService under the unmodified KubeRay operator."""

import contextlib
import functools
import http.client
import threading
import zipfile
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from harness.kubectl import Namespace, example
from harness.layout import NODE_IP
from harness.waiting import wait_for

pytestmark = pytest.mark.usefixtures("kuberay")


def greet(host: str, path: str = "/") -> str:
    """Sends one request on a new connection, and returns the answer.

    After a failure, it returns a description of the failure that starts with "failed".
    """
    with contextlib.closing(http.client.HTTPConnection(host, 8000, timeout=60)) as connection:
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            body = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return f"failed: {error!r}"
    return body if response.status == 200 else f"failed: {response.status} {body}"


@dataclass
class Traffic:
    """The answers to a stream of requests. None is sent twice."""

    answers: list[str] = field(default_factory=list)

    def wait_for(self, answer: str) -> None:
        """Waits until 20 further requests in a row have got this answer."""
        start = len(self.answers)
        wait_for(f"all requests get {answer!r}", lambda: self.answers[start:][-20:] == [answer] * 20)


@contextlib.contextmanager
def continuous_requests(host: str) -> Iterator[Traffic]:
    traffic = Traffic()
    stopped = threading.Event()

    def send() -> None:
        while not stopped.wait(0.05):
            traffic.answers.append(greet(host))

    sender = threading.Thread(target=send)
    sender.start()
    try:
        yield traffic
    finally:
        stopped.set()
        sender.join()
        print("The answers were", dict(Counter(traffic.answers)))


def active_cluster(kube: Namespace) -> str:
    name: str = kube.get("rayservice/greeter")["status"]["activeServiceStatus"]["rayClusterName"]
    return name


def event_time(kube: Namespace, reason: str, text: str) -> float:
    """Returns the time of the operator's latest event that has this reason, and this text in its message."""
    events = [event for event in kube.get("events")["items"] if event["reason"] == reason and text in event["message"]]
    return max(datetime.fromisoformat(event["eventTime"]).timestamp() for event in events)


def test_a_service_is_updated_and_upgraded_without_a_failed_request(kube: Namespace) -> None:
    code, service = example("service.yaml")
    service["spec"]["rayClusterDeletionDelaySeconds"] = 15  # The default is a minute.
    kube.apply(code, service)
    kube.wait("rayservice/greeter", "condition=Ready")
    first = active_cluster(kube)
    for pod in kube.ready_pods(f"ray.io/cluster={first}", 2):
        assert greet(pod["status"]["podIP"]) == f"Hello from {first}"
    host = f"greeter-serve-svc.{kube.name}.svc.cluster.local"
    wait_for("the service has its address", lambda: not greet(host).startswith("failed"))

    with continuous_requests(host) as traffic:
        traffic.wait_for(f"Hello from {first}")

        # A change of the Serve file is applied to the running cluster.
        service["spec"]["serveConfigV2"] = service["spec"]["serveConfigV2"].replace("Hello", "Welcome")
        kube.apply(service)
        traffic.wait_for(f"Welcome from {first}")

        # A worker's pod drains when it is deleted, and KubeRay replaces it.
        kube.run("delete", "pods", "--selector=ray.io/node-type=worker")
        [worker] = kube.ready_pods("ray.io/node-type=worker", 1)
        assert greet(worker["status"]["podIP"]) == f"Welcome from {first}"

        # A change of a pod starts a second cluster, which takes the traffic over.
        head = service["spec"]["rayClusterConfig"]["headGroupSpec"]["template"]["spec"]["containers"][0]
        head["env"] = [{"name": "RELEASE", "value": "2"}]
        kube.apply(service)
        wait_for("the second cluster is active", lambda: active_cluster(kube) != first, interval=3)
        second = active_cluster(kube)
        assert event_time(kube, "UpdatedService", "") > event_time(kube, "UpdatedHeadPodServeLabel", second) + 2
        wait_for(
            "the first cluster is gone",
            lambda: not kube.run("get", "pods", f"--selector=ray.io/cluster={first}", "--output=name"),
            interval=3,
        )
        traffic.wait_for(f"Welcome from {second}")

    assert set(traffic.answers) == {f"Hello from {first}", f"Welcome from {first}", f"Welcome from {second}"}

    # Without its head the service is down, until KubeRay has deployed the application on the next head.
    kube.run("delete", "pods", "--selector=ray.io/node-type=head")
    [head] = kube.ready_pods("ray.io/node-type=head", 1)
    [worker] = kube.pods("ray.io/node-type=worker")
    addresses = (head["status"]["podIP"], worker["status"]["podIP"], host)
    wait_for(
        "both pods and the service answer again",
        lambda: all(greet(address) == f"Welcome from {second}" for address in addresses),
    )


def test_ten_upgrades_with_slow_replicas_on_workers_refuse_no_connection(kube: Namespace) -> None:
    code, service = example("service.yaml")
    code["data"]["greeter.py"] = code["data"]["greeter.py"].replace(
        'self.greeting = "Hello"', 'self.greeting = "Hello"; __import__("time").sleep(6)'
    )
    spec = service["spec"]
    spec["rayClusterDeletionDelaySeconds"] = 5
    spec["rayClusterConfig"]["headGroupSpec"]["rayStartParams"] = {"num-cpus": "0"}
    kube.apply(code, service)
    kube.wait("rayservice/greeter", "condition=Ready")
    host = f"greeter-serve-svc.{kube.name}.svc.cluster.local"
    clusters = [active_cluster(kube)]
    wait_for("the service has its address", lambda: not greet(host).startswith("failed"))

    with continuous_requests(host) as traffic:
        for release in range(10):
            spec["rayClusterConfig"]["headGroupSpec"]["template"]["spec"]["containers"][0]["env"] = [
                {"name": "RELEASE", "value": str(release)}
            ]
            kube.apply(service)
            wait_for("the next cluster is active", lambda: active_cluster(kube) not in clusters, interval=1)
            clusters.append(active_cluster(kube))
            traffic.wait_for(f"Hello from {clusters[-1]}")

    assert set(traffic.answers) == {f"Hello from {cluster}" for cluster in clusters}


# An application as in KubeRay's own manifests: its code is in an archive with one top folder, and it has several
# deployments.
SHOP = """
from ray import serve

@serve.deployment
class Prices:
    def reconfigure(self, config):
        self.price = config["price"]

    def total(self, amount):
        return self.price * amount

@serve.deployment
class Shop:
    def __init__(self, prices):
        self.prices = prices

    async def __call__(self, request):
        return await self.prices.total.remote(int(request.query_params["amount"]))

app = Shop.bind(Prices.bind())
"""
SHOP_FILE = """
applications:
  - name: shop
    import_path: shop.main.app
    route_prefix: /shop
    runtime_env:
      working_dir: URL
    deployments:
      - name: Prices
        num_replicas: 2
        max_replicas_per_node: 1
        user_config: {price: 3}
        ray_actor_options: {num_cpus: 0.1}
      - name: Shop
        ray_actor_options: {num_cpus: 0.1}
"""


@pytest.fixture
def shop_url(tmp_path: Path) -> Iterator[str]:
    with zipfile.ZipFile(tmp_path / "main.zip", "w") as archive:
        archive.writestr("shop-main/shop/main.py", SHOP)
    with ThreadingHTTPServer((NODE_IP, 0), functools.partial(SimpleHTTPRequestHandler, directory=tmp_path)) as server:
        serving = threading.Thread(target=server.serve_forever)
        serving.start()
        yield f"http://{NODE_IP}:{server.server_port}/main.zip"
        server.shutdown()
        serving.join()


def test_a_service_downloads_its_code(kube: Namespace, shop_url: str) -> None:
    code, service = example("service.yaml")
    service["spec"]["serveConfigV2"] = SHOP_FILE.replace("URL", shop_url)
    kube.apply(code, service)
    kube.wait("rayservice/greeter", "condition=Ready")
    for pod in kube.ready_pods("ray.io/is-ray-node=yes", 2):
        assert greet(pod["status"]["podIP"], "/shop?amount=2") == "6"
