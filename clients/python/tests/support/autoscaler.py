"""A cluster with an autoscaler of the local provider."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import mobula
from mobula._program.node import find_binary
from mobula.cluster_utils import Cluster


class Scaled:
    """A head without CPUs, and the autoscaler's processes."""

    def __init__(self, head: str, config: Path) -> None:
        self.head = head
        self.config = config
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self) -> subprocess.Popen[bytes]:
        self.processes.append(
            subprocess.Popen([find_binary(), "autoscale", "--config", self.config, "--address", self.head])
        )
        return self.processes[-1]

    def run(self, *arguments: str | Path, status: int = 0) -> str:
        done = subprocess.run(
            [find_binary(), *arguments, "--address", self.head], capture_output=True, text=True, timeout=120
        )
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    def status(self) -> dict[str, Any]:
        found: dict[str, Any] = json.loads(self.run("status", "--json")).get("autoscaler", {})
        return found

    def instances(self) -> list[dict[str, Any]]:
        ledger = Path(f"{self.config}.state", "instances.json")
        found: list[dict[str, Any]] = json.loads(ledger.read_text())["instances"] if ledger.exists() else []
        return found


@contextlib.contextmanager
def scaled_cluster(cluster: Cluster, directory: Path, config: str) -> Iterator[Scaled]:
    """Adds the head to an empty cluster, and connects to it. The configuration has the placeholder ``{node_dir}``."""
    made = Scaled(cluster.add_node(num_cpus=0).directory, directory / "autoscaler.yaml")
    try:
        made.config.write_text(config.format(node_dir=made.head))  # That path is short enough for sockets.
        mobula.init(cluster.address, log_to_driver=False)
        yield made
    finally:
        for process in made.processes:
            process.kill()
            process.wait()
        for instance in made.instances():
            directory = Path(instance["node_dir"], instance["name"])
            subprocess.run(
                [find_binary(), "down", "--force", "--timeout", "30s", "--address", directory],
                capture_output=True,
                timeout=120,
            )


def members() -> set[str]:
    return {
        node["NodeID"] for node in mobula.nodes() if node["Alive"] and node["Labels"]["mobula.dev/role"] == "member"
    }
