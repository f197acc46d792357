"""Installs Kubernetes, a container runtime and the KubeRay operator into .bin/kubernetes.

Nothing is installed into the system.
"""

import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from .layout import CONDA, DEBIAN, KUBERAY

CONDA_PACKAGES = [
    *(f"kubernetes-{part}=1.34.3" for part in ("server", "node", "client")),
    "kubernetes-helm=4.2",
    "etcd=3.4",
    "coredns=1.8",
]
NFTABLES = ["nftables", "libnftables1", "libnftnl11", "libmnl0", "libxtables12", "libjansson4", "libedit2"]
DEBIAN_PACKAGES = ["containerd", "runc", "containernetworking-plugins", "busybox-static", *NFTABLES]
OPERATOR_MODULE = "github.com/ray-project/kuberay/ray-operator@v1.7.0"


def install() -> None:
    """Installs whatever is missing or has another version."""
    _once(CONDA, CONDA_PACKAGES, _install_conda)
    _once(DEBIAN, DEBIAN_PACKAGES, _install_debian)
    _once(KUBERAY, [OPERATOR_MODULE], _build_operator)


def _once(directory: Path, contents: list[str], create: Callable[[], None]) -> None:
    record = directory / "installed"
    wanted = " ".join(contents)
    if record.exists() and record.read_text() == wanted:
        return
    print(f"==> install {wanted} (once)", flush=True)
    shutil.rmtree(directory, ignore_errors=True)
    directory.parent.mkdir(parents=True, exist_ok=True)
    create()
    record.write_text(wanted)


def _install_conda() -> None:
    if shutil.which("micromamba") is None:
        raise SystemExit("The Kubernetes tests need micromamba on PATH, to install Kubernetes from conda-forge.")
    channel = ["--override-channels", "--channel", "conda-forge"]
    subprocess.run(
        ["micromamba", "create", "--quiet", "--yes", "--prefix", CONDA.resolve(), *channel, *CONDA_PACKAGES], check=True
    )


def _install_debian() -> None:
    with tempfile.TemporaryDirectory() as downloads:
        subprocess.run(
            ["apt-get", "-qq", "-oAPT::Sandbox::User=root", "download", *DEBIAN_PACKAGES], cwd=downloads, check=True
        )
        for package in Path(downloads).glob("*.deb"):
            subprocess.run(["dpkg-deb", "--extract", package, DEBIAN], check=True)


def _build_operator() -> None:
    """Builds the unmodified operator, without optimization, which saves minutes.

    Its module also has the definitions of its resources.
    """
    environment = {**os.environ, "GOBIN": str(KUBERAY), "CGO_ENABLED": "0", "GOGC": "400"}
    subprocess.run(
        ["go", "install", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w", OPERATOR_MODULE],
        env=environment,
        check=True,
    )
    module = json.loads(
        subprocess.run(
            ["go", "mod", "download", "-json", OPERATOR_MODULE], cwd=KUBERAY, check=True, stdout=subprocess.PIPE
        ).stdout
    )
    for definition in Path(module["Dir"], "config/crd/bases").glob("*.yaml"):
        shutil.copyfile(definition, KUBERAY / definition.name)
