"""Configures and starts the programs of a Kubernetes with one node.

They are the control plane, containerd, the kubelet, kube-proxy and CoreDNS.
"""

import json
import os
import runpy
import secrets
import subprocess
import tarfile

from .layout import (
    CHECKOUT,
    DEBIAN,
    ENVIRONMENT,
    KUBECONFIG,
    LOGS,
    NODE_IP,
    NODE_NAME,
    POD_NETWORK,
    SERVICE_NETWORK,
    STATE,
)
from .waiting import wait_for

SANDBOX_IMAGE = "localhost/pause:1"
# The API server creates this file, which has its certificate and the authority that signed it.
CERTIFICATE = STATE / "certificates/apiserver.crt"


class Programs:
    """The programs that have been started. Each writes its log into LOGS."""

    def __init__(self) -> None:
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, *arguments: str, **variables: str) -> None:
        with open(LOGS / f"{name}.log", "wb") as log:
            self.processes[name] = subprocess.Popen(
                [name, *arguments], env=ENVIRONMENT | variables, stdout=log, stderr=log
            )

    def wait_until(self, what: str, *command: str) -> None:
        """Waits until a command succeeds, and fails at once if a program has exited."""

        def succeeds() -> bool:
            for name, process in self.processes.items():
                if process.poll() is not None:
                    raise SystemExit(f"{name} has exited with status {process.returncode}.")
            return subprocess.run(command, capture_output=True, check=False).returncode == 0

        wait_for(what, succeeds)


def start() -> dict[int, str]:
    """Returns the programs' names by process id, once pods can be created."""
    programs = Programs()
    start_api_server(programs)
    start_containerd(programs)
    programs.wait_until("the API server is ready", "kubectl", "get", "--raw=/readyz")
    start_controllers(programs)
    start_kubelet(programs)
    start_services(programs)
    programs.wait_until(
        "the node is ready", "kubectl", "wait", "--for=condition=Ready", "--timeout=10s", f"node/{NODE_NAME}"
    )
    programs.wait_until("the controllers run", "kubectl", "get", "serviceaccount/default")
    return {process.pid: name for name, process in programs.processes.items()}


def write(name: str, content: object) -> str:
    """Writes a configuration file, as JSON unless it is a text, and returns its path."""
    path = STATE / name
    path.parent.mkdir(exist_ok=True)
    path.write_text(content if isinstance(content, str) else json.dumps(content))
    return str(path)


def start_api_server(programs: Programs) -> None:
    """Starts etcd and the API server. All components are one administrator, and only pods are subject to RBAC."""
    token = secrets.token_hex(16)
    key = STATE / "accounts.key"
    subprocess.run(["openssl", "ecparam", "-genkey", "-name", "prime256v1", "-noout", "-out", key], check=True)
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [
            {
                "name": "test",
                "cluster": {"server": f"https://{NODE_IP}:6443", "certificate-authority": str(CERTIFICATE)},
            }
        ],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }
    write(KUBECONFIG.name, config)
    KUBECONFIG.chmod(0o600)
    etcd = "http://127.0.0.1:2379"
    programs.start(
        "etcd",
        "--data-dir=/var/lib/etcd",
        "--unsafe-no-fsync",
        f"--listen-client-urls={etcd}",
        f"--advertise-client-urls={etcd}",
    )
    programs.start(
        "kube-apiserver",
        f"--etcd-servers={etcd}",
        f"--advertise-address={NODE_IP}",
        f"--cert-dir={CERTIFICATE.parent}",
        "--token-auth-file=" + write("tokens.csv", f"{token},admin,admin,system:masters\n"),
        "--authorization-mode=RBAC",
        f"--service-account-key-file={key}",
        f"--service-account-signing-key-file={key}",
        "--service-account-issuer=https://kubernetes.default.svc",
        f"--service-cluster-ip-range={SERVICE_NETWORK}",
        "--kubelet-preferred-address-types=InternalIP",
        "--enable-priority-and-fairness=false",
        GOGC="300",
    )


def start_controllers(programs: Programs) -> None:
    common = [f"--kubeconfig={KUBECONFIG}", "--leader-elect=false", "--secure-port=0"]
    programs.start("kube-scheduler", *common)
    programs.start(
        "kube-controller-manager",
        *common,
        f"--service-account-private-key-file={STATE}/accounts.key",
        f"--root-ca-file={CERTIFICATE}",
        "--flex-volume-plugin-dir=/var/lib/volume-plugins",
        "--node-monitor-grace-period=10m",  # A busy machine must not look like a lost node.
    )


def start_containerd(programs: Programs) -> None:
    """Starts the container runtime.

    It creates no cgroups for containers, so their limits of CPU and memory are not enforced.
    """
    addresses = {
        "type": "host-local",
        "ranges": [[{"subnet": POD_NETWORK, "gateway": NODE_IP}]],
        "routes": [{"dst": "0.0.0.0/0"}],
    }
    bridge = {
        "type": "bridge",
        "bridge": "cni0",
        "isGateway": True,
        "hairpinMode": True,
        "ipMasq": False,
        "ipam": addresses,
    }
    write("cni/pods.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]})
    config = f"""
        version = 2
        disabled_plugins = ["io.containerd.internal.v1.opt"]  # It would create /opt/containerd.
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{SANDBOX_IMAGE}"
        disable_cgroup = true
        disable_apparmor = true
        restrict_oom_score_adj = true
        cni = {{ bin_dir = "{DEBIAN}/usr/lib/cni", conf_dir = "{STATE}/cni" }}
    """
    programs.start("containerd", "--config", write("containerd.toml", config))
    programs.wait_until("containerd answers", "ctr", "version")
    with tarfile.open(STATE / "pause-layer.tar", "w") as layer:
        layer.add(DEBIAN / "bin/busybox", "busybox")
    write_image = runpy.run_path(os.fspath(CHECKOUT / "deploy/image/build.py"))["write_image"]
    write_image(
        STATE / "pause.tar", SANDBOX_IMAGE, [STATE / "pause-layer.tar"], {"Entrypoint": ["/busybox", "sleep", "inf"]}
    )
    subprocess.run(
        ["ctr", "--namespace=k8s.io", "images", "import", STATE / "pause.tar"], check=True, stdout=subprocess.DEVNULL
    )


def start_kubelet(programs: Programs) -> None:
    config = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "protectKernelDefaults": True,  # See the module kernel.
        "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
        "cgroupDriver": "cgroupfs",
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "oomScoreAdj": 0,
        "failSwapOn": False,
        "makeIPTablesUtilChains": False,
        "localStorageCapacityIsolation": False,
        "volumePluginDir": "/var/lib/volume-plugins",
        "clusterDNS": [NODE_IP],
        "clusterDomain": "cluster.local",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "evictionHard": {"memory.available": "0%", "nodefs.available": "0%", "imagefs.available": "0%"},
        "imageGCHighThresholdPercent": 100,
    }
    programs.start(
        "kubelet", "--config", write("kubelet.json", config), f"--kubeconfig={KUBECONFIG}", f"--node-ip={NODE_IP}"
    )


def start_services(programs: Programs) -> None:
    """Starts what gives services their addresses and names."""
    config = {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "clientConnection": {"kubeconfig": str(KUBECONFIG)},
        "mode": "nftables",
        "clusterCIDR": POD_NETWORK,
        "oomScoreAdj": 0,
        # With zeros, kube-proxy leaves the machine's connection tracking as it is.
        "conntrack": {"maxPerCore": 0, "min": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
    }
    libraries = ":".join(str(path) for path in DEBIAN.glob("usr/lib/*-linux-gnu"))
    programs.start("kube-proxy", "--config", write("kube-proxy.json", config), LD_LIBRARY_PATH=libraries)
    zones = (
        f".:53 {{\n bind {NODE_IP}\n errors\n kubernetes cluster.local in-addr.arpa {{\n"
        f"  kubeconfig {KUBECONFIG} test\n }}\n}}\n"
    )
    programs.start("coredns", "-conf", write("Corefile", zones))
