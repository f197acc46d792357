"""The image by itself, and the isolation of the cluster."""

import errno
import os
import socket
from pathlib import Path

import pytest
from harness import kernel
from harness.kubectl import Namespace
from harness.layout import IMAGE

PROGRAM = """
import os, ssl, zoneinfo
import ray

ray.init()
print(os.getuid(), ray.get(ray.remote(lambda: 6 * 7).remote()))
assert ssl.create_default_context().get_ca_certs()
zoneinfo.ZoneInfo("Europe/Paris")
"""


def test_the_image_runs_a_program_without_root_or_capabilities(kube: Namespace) -> None:
    restricted = {"runAsNonRoot": True, "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    container = {"name": "main", "image": IMAGE, "command": ["sleep", "infinity"], "securityContext": restricted}
    spec = {"containers": [container], "terminationGracePeriodSeconds": 0}
    kube.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "plain", "labels": {"app": "plain"}}, "spec": spec}
    )
    [pod] = kube.ready_pods("app=plain", 1)
    assert kube.python(pod, PROGRAM).split() == ["1000", "42"]
    commands = "mobula version && ray --version && serve --help && pip check && wget --version && grep --version"
    assert "ray, version" in kube.exec(pod, "bash", "-c", commands)


def test_the_cluster_is_isolated_from_the_machine() -> None:
    assert {name for _, name in socket.if_nameindex() if not name.startswith("veth")} <= {"lo", "cni0"}
    with open("/proc/net/route") as routes:
        assert "00000000" not in [line.split()[1] for line in routes], "the node has a default route"
    for path in ("/proc/sys/vm/swappiness", "/proc/sys/kernel/panic"):
        with pytest.raises(OSError, check=lambda error: error.errno == errno.EROFS):
            os.close(os.open(path, os.O_WRONLY))


def test_a_changed_kernel_setting_fails_the_run() -> None:
    setting = Path("/proc/sys/net/ipv4/tcp_keepalive_probes")  # It belongs to the cluster's network namespace.
    before = setting.read_text()
    try:
        with pytest.raises(SystemExit, match=setting.name), kernel.unchanged():
            setting.write_text(str(int(before) + 1))
    finally:
        setting.write_text(before)
