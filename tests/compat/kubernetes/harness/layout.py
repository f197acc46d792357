"""The paths and the addresses that the parts of the harness share."""

from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[4]
TOOLS = CHECKOUT / ".bin/kubernetes"
CONDA = TOOLS / "conda"
DEBIAN = TOOLS / "debian"
KUBERAY = TOOLS / "operator"
IMAGE_ARCHIVE = CHECKOUT / "bin/mobula-image.tar"
IMAGE = "mobula:dev"
# The logs of the last cluster stay here.
LOGS = CHECKOUT / "bin/kubernetes-logs"

# This directory exists only inside the namespaces.
STATE = Path("/run/kubernetes")
KUBECONFIG = STATE / "kubeconfig"

NODE_NAME = "mobula-test-node"
NODE_IP = "10.244.0.1"
POD_NETWORK = "10.244.0.0/24"
SERVICE_NETWORK = "10.96.0.0/16"

# Nothing inside the namespaces inherits the user's variables, so it finds neither a proxy nor the user's own
# Kubernetes.
ENVIRONMENT = {
    "PATH": f"{CONDA}/bin:{DEBIAN}/usr/bin:{DEBIAN}/usr/sbin:/usr/bin:/usr/sbin:/bin:/sbin",
    "HOME": str(STATE),
    "KUBECONFIG": str(KUBECONFIG),
    "LANG": "C.UTF-8",
}
