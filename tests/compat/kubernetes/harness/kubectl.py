"""What tests use to drive the cluster."""

import json
import subprocess
from dataclasses import dataclass
from typing import Any

import yaml

from .layout import CHECKOUT, KUBECONFIG
from .waiting import wait_for

# A Kubernetes object, as in its JSON.
Object = dict[str, Any]


class KubectlError(Exception):
    """kubectl, or the command that it ran in a pod, has failed."""


@dataclass(frozen=True, slots=True)
class Namespace:
    """Runs kubectl in one Kubernetes namespace."""

    name: str

    def run(self, *arguments: str, stdin: str = "", timeout: float = 360) -> str:
        """Runs kubectl, and returns its standard output."""
        command = ["kubectl", f"--kubeconfig={KUBECONFIG}", f"--namespace={self.name}", *arguments]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=timeout, check=False)
        if done.returncode != 0:
            raise KubectlError(
                f"kubectl {' '.join(arguments)} exited with status {done.returncode}:\n{done.stdout}{done.stderr}"
            )
        return done.stdout

    def apply(self, *objects: Object) -> None:
        """Creates or updates objects. The API server refuses unknown fields."""
        manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
        self.run("apply", "--server-side", "--force-conflicts", "--filename=-", stdin=manifest)

    def get(self, resource: str) -> Object:
        """Returns one object, such as "pod/NAME"."""
        found: Object = json.loads(self.run("get", resource, "--output=json"))
        return found

    def pods(self, selector: str = "") -> list[Object]:
        """Returns the pods that match a label selector, except those that are being deleted."""
        pods = json.loads(self.run("get", "pods", f"--selector={selector}", "--output=json"))["items"]
        return [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]

    def ready_pods(self, selector: str, count: int) -> list[Object]:
        """Waits until exactly count pods match a label selector and all of them are ready, and returns them."""

        def ready() -> list[Object] | None:
            pods = self.pods(selector)
            return pods if len(pods) == count and all(has_condition(pod, "Ready") for pod in pods) else None

        return wait_for(f"{count} pods with {selector} are ready", ready, interval=2)

    def wait(self, resource: str, condition: str) -> None:
        """Waits for a condition of `kubectl wait`.

        Examples are "condition=Ready", "jsonpath={.status.state}=ready" and "delete".
        """
        self.run("wait", resource, f"--for={condition}", "--timeout=300s")

    def exec(self, pod: Object, *command: str, stdin: str = "") -> str:
        """Runs a command in the first container of a pod, and returns its standard output."""
        container = pod["spec"]["containers"][0]["name"]
        return self.run(
            "exec", "--stdin", pod["metadata"]["name"], f"--container={container}", "--", *command, stdin=stdin
        )

    def python(self, pod: Object, program: str) -> str:
        """Runs a Python program in a pod, and returns what it prints."""
        return self.exec(pod, "python", "-", stdin=program)

    def describe(self) -> str:
        """Returns the events, the pods and the ends of their logs, for the report of a failure."""
        parts = [self.run("get", "events", "--sort-by=.lastTimestamp"), self.run("get", "pods", "--output=wide")]
        for pod in self.pods():
            name = pod["metadata"]["name"]
            for container in [*pod["spec"].get("initContainers", []), *pod["spec"]["containers"]]:
                try:
                    log = self.run("logs", name, f"--container={container['name']}", "--tail=40")
                except KubectlError as error:
                    log = str(error)
                parts.append(f"--- {name}, {container['name']}\n{log}")
        return "\n".join(parts)


def has_condition(resource: Object, condition: str) -> bool:
    """Reports whether a condition in the status of an object is true."""
    return any(
        c["type"] == condition and c["status"] == "True" for c in resource.get("status", {}).get("conditions", [])
    )


def example(name: str) -> list[Object]:
    """Returns the objects of a manifest in deploy/kuberay, such as "cluster.yaml"."""
    return list(yaml.safe_load_all((CHECKOUT / "deploy/kuberay" / name).read_text()))
