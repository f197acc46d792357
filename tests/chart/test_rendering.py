"""What the Helm chart renders, and which values it refuses.

`make chart-check` runs these tests, which need helm and no Kubernetes.
"""

import base64
import json
import re
import runpy
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

CHECKOUT = Path(__file__).parents[2]
CHART = CHECKOUT / "deploy/helm/mobula"
GPU_GROUP = {"replicas": 1, "cpus": 7.5, "resources": {"limits": {"memory": "32Gi", "nvidia.com/gpu": 1}}}

# A Kubernetes object or Helm's values, as in their JSON.
Object = dict[str, Any]


def template(values: Object, release: str = "demo") -> subprocess.CompletedProcess[str]:
    command = ["helm", "template", release, str(CHART), "--namespace=team", "--kube-version=1.27.0", "--values=-"]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, timeout=120, check=False)


def render(values: Object) -> dict[str, Object]:
    """Returns the objects by their kind and name, such as "Service/demo"."""
    done = template(values)
    assert done.returncode == 0, done.stderr
    return {f"{o['kind']}/{o['metadata']['name']}": o for o in yaml.safe_load_all(done.stdout) if o}


@pytest.fixture(scope="module")
def default() -> dict[str, Object]:
    return render({})


def pod_of(workload: Object) -> tuple[Object, Object]:
    """Returns the spec of a workload's pods, and their only container."""
    spec = workload["spec"]["template"]["spec"]
    [container] = spec["containers"]
    return spec, container


def flags_of(workload: Object) -> dict[str, str]:
    return dict(argument.split("=", 1) for argument in pod_of(workload)[1]["args"] if argument.startswith("--"))


def selects(selector: Object, workload: Object) -> bool:
    return bool(selector.items() <= workload["spec"]["template"]["metadata"]["labels"].items())


def test_the_chart_has_exactly_these_objects(default: dict[str, Object]) -> None:
    assert sorted(default) == [
        "Deployment/demo-workers",
        "NetworkPolicy/demo",
        "PodDisruptionBudget/demo-server",
        "Secret/demo",
        "Service/demo",
        "Service/demo-server",
        "StatefulSet/demo-server",
    ]


@pytest.mark.parametrize("name", ["StatefulSet/demo-server", "Deployment/demo-workers"])
def test_pods_are_restricted_and_have_time_to_drain(default: dict[str, Object], name: str) -> None:
    spec, container = pod_of(default[name])
    assert spec["securityContext"]["runAsNonRoot"] and spec["automountServiceAccountToken"] is False
    assert container["securityContext"] == {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    flags = flags_of(default[name])
    assert spec["terminationGracePeriodSeconds"] > int(flags["--drain-timeout"].removesuffix("s")) > 0
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        assert flags["--health-address"].endswith(f":{ports[container[probe]['httpGet']['port']]}")
    startup = container["startupProbe"]
    assert startup["periodSeconds"] * startup["failureThreshold"] > 60 * int(flags["--join-timeout"].removesuffix("m"))


@pytest.mark.parametrize("name", ["StatefulSet/demo-server", "Deployment/demo-workers"])
def test_mobula_has_the_flags_of_the_pods(default: dict[str, Object], name: str) -> None:
    arguments = pod_of(default[name])[1]["args"]
    done = subprocess.run(
        [CHECKOUT / "bin/mobula", *arguments, "--help"], capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stderr


def test_servers_find_each_other_before_they_are_ready(default: dict[str, Object]) -> None:
    servers = default["StatefulSet/demo-server"]
    members = default["Deployment/demo-workers"]
    flags = flags_of(servers)
    addresses = [
        flags["--advertise"].replace("$(POD_NAME)", f"demo-server-{i}") for i in range(servers["spec"]["replicas"])
    ]
    assert addresses[2] == "demo-server-2.demo-server.team.svc.cluster.local:6380"
    assert flags["--servers"] == pod_of(members)[1]["args"][1] == ",".join(addresses)
    headless = default[f"Service/{servers['spec']['serviceName']}"]["spec"]
    assert headless["clusterIP"] == "None" and headless["publishNotReadyAddresses"]
    assert servers["spec"]["podManagementPolicy"] == "Parallel"


def test_services_and_the_budget_select_only_servers(default: dict[str, Object]) -> None:
    budget = default["PodDisruptionBudget/demo-server"]["spec"]
    assert budget["maxUnavailable"] == 1
    for selector in (
        budget["selector"]["matchLabels"],
        *(default[f"Service/{n}"]["spec"]["selector"] for n in ("demo", "demo-server")),
    ):
        assert selects(selector, default["StatefulSet/demo-server"]) and not selects(
            selector, default["Deployment/demo-workers"]
        )


def test_secrets_are_random_and_members_lack_that_of_the_servers(default: dict[str, Object]) -> None:
    secrets = [
        base64.b64decode(value)
        for objects in (default, render({}))
        for value in objects["Secret/demo"]["data"].values()
    ]
    assert len(set(secrets)) == 4 and all(len(secret) >= 32 for secret in secrets)
    [mounted] = [
        volume["secret"] for volume in pod_of(default["Deployment/demo-workers"])[0]["volumes"] if "secret" in volume
    ]
    assert [item["key"] for item in mounted["items"]] == ["token"]


def test_the_network_policy_opens_only_the_http_port_to_others(default: dict[str, Object]) -> None:
    policy = default["NetworkPolicy/demo"]["spec"]
    assert all(
        selects(policy["podSelector"]["matchLabels"], default[n])
        for n in ("StatefulSet/demo-server", "Deployment/demo-workers")
    )
    own = {"from": [{"podSelector": policy["podSelector"]}]}
    assert policy["ingress"] == [own, {"from": [{"podSelector": {}}], "ports": [{"port": 8265}]}]
    assert render({"networkPolicy": {"clients": []}})["NetworkPolicy/demo"]["spec"]["ingress"] == [own]


def test_one_server_with_an_existing_secret_and_other_groups() -> None:
    extras = {
        "env": [{"name": "A", "value": "b: c"}],
        "tolerations": [{"operator": "Exists"}],
        "extraArgs": ["--resource=disk=2"],
    }
    objects = render(
        {
            "servers": {"replicas": 1, "storage": {"className": "fast"}},
            "groups": {"workers": None, "gpu": GPU_GROUP | extras},
            "existingSecret": "ours",
            "networkPolicy": {"enabled": False},
        }
    )
    assert sorted(objects) == ["Deployment/demo-gpu", "Service/demo", "Service/demo-server", "StatefulSet/demo-server"]
    assert objects["StatefulSet/demo-server"]["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] == "fast"
    spec, container = pod_of(objects["Deployment/demo-gpu"])
    assert spec["volumes"][0]["secret"]["secretName"] == "ours" and spec["tolerations"] == extras["tolerations"]
    assert container["env"][-1] == {"name": "A", "value": "b: c"} and container["resources"] == GPU_GROUP["resources"]
    assert flags_of(objects["Deployment/demo-gpu"]).items() >= {"--cpus": "7.5", "--resource": "disk=2"}.items()


def test_the_servers_get_the_lease() -> None:
    _, container = pod_of(render({"leaseSeconds": 45})["StatefulSet/demo-server"])
    assert {"name": "MOBULA_LEASE", "value": "45s"} in container["env"]


def shared_memory_of(workload: Object) -> Object:
    spec, container = pod_of(workload)
    [name] = [mount["name"] for mount in container["volumeMounts"] if mount["mountPath"].startswith("/dev/shm")]
    return dict(next(volume for volume in spec["volumes"] if volume["name"] == name))


@pytest.mark.parametrize(("name", "size"), [("StatefulSet/demo-server", "2Gi"), ("Deployment/demo-workers", "4Gi")])
def test_pods_have_shared_memory_for_nccl(default: dict[str, Object], name: str, size: str) -> None:
    assert shared_memory_of(default[name])["emptyDir"] == {"medium": "Memory", "sizeLimit": size}


@pytest.mark.parametrize("path", ["/dev/shm", "/dev/shm/"])
def test_a_groups_own_shared_memory_replaces_that_of_the_chart(path: str) -> None:
    volume = {"name": "shm", "emptyDir": {"medium": "Memory", "sizeLimit": "1Gi"}}
    objects = render(
        {"groups": {"gpu": GPU_GROUP | {"volumes": [volume], "volumeMounts": [{"name": "shm", "mountPath": path}]}}}
    )
    assert shared_memory_of(objects["Deployment/demo-gpu"]) == volume
    assert shared_memory_of(objects["Deployment/demo-workers"])["name"] == "mobula-shm"


def test_the_image_finds_a_mounted_gpu_driver_and_claims_no_gpu() -> None:
    settings = runpy.run_path(str(CHECKOUT / "deploy/image/build.py"))["dockerfile_settings"]()
    variables = dict(variable.split("=", 1) for variable in settings["Env"])
    assert "/usr/local/nvidia/lib64" in variables["LD_LIBRARY_PATH"].split(":")
    assert variables["PATH"].startswith("/opt/mobula/bin:") and "/usr/local/nvidia/bin" in variables["PATH"].split(":")
    assert variables["NVIDIA_DRIVER_CAPABILITIES"] == "compute,utility" and "NVIDIA_VISIBLE_DEVICES" not in variables


def test_the_values_in_the_manual_are_valid() -> None:
    blocks = re.findall(r"```yaml\n(.*?)```", (CHECKOUT / "docs/deploy/helm.md").read_text(), re.DOTALL)
    assert blocks
    for block in blocks:
        render(yaml.safe_load(block))


@pytest.mark.parametrize(
    ("values", "word"),
    [
        ({"server": {}}, "server"),
        ({"servers": {"replicas": 2}}, "replicas"),
        ({"servers": {"storage": {"size": "10 GB"}}}, "size"),
        ({"user": 0}, "user"),
        ({"leaseSeconds": 4}, "leaseSeconds"),
        ({"drainTimeoutSeconds": "1m"}, "drainTimeoutSeconds"),
        ({"groups": {"workers": {"replica": 3}}}, "replica"),
        ({"groups": {"workers": {"cpus": "500m"}}}, "cpus"),
        ({"groups": {"Big_GPU": GPU_GROUP}}, "Big_GPU"),
        ({"groups": {"gpu": GPU_GROUP | {"resources": {"limits": {"cpu": 1}}}}}, "memory"),
    ],
)
def test_bad_values_are_refused(values: Object, word: str) -> None:
    done = template(values)
    assert done.returncode != 0 and "schema" in done.stderr and word in done.stderr, done.stderr


def test_a_release_name_that_is_no_dns_label_is_refused() -> None:
    assert "name of the release" in template({}, release="my.cluster").stderr
