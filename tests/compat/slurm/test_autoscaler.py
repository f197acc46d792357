"""The autoscaler's command provider with sbatch, in the configuration that the manual shows."""

from __future__ import annotations

import signal
import subprocess

from slurm_user import ROOT, WAIT_S, User, eventually
from support.hosts import send_signal

PROGRAM = """
import os, mobula

@mobula.remote(num_cpus=4)
class Resident:
    def machine(self):
        return os.environ["SLURMD_NODENAME"]

mobula.init("auto")
actors = [Resident.remote() for _ in range(2)]
print(*sorted(mobula.get([actor.machine.remote() for actor in actors], timeout=100)))
"""


def test_batch_jobs_are_submitted_for_actors_and_cancelled_when_idle(user: User) -> None:
    config = user.home / "autoscaler.yaml"
    config.write_text(
        (ROOT / "deploy/slurm/autoscaler.yaml").read_text().replace("idle_timeout: 5m", "idle_timeout: 2s")
        + "node_dir: /run/scratch\n"
    )
    user.run("ray", "start", "--head", "--num-cpus=0", "--node-ip-address=10.77.0.3")
    autoscaler = subprocess.Popen([*user.prefix(), "mobula", "autoscale", "--config", config])
    try:
        assert user.run("python", "-c", PROGRAM).split()[-2:] == ["node1", "node2"]
        eventually(lambda: not user.run("squeue", "--noheader"), "an empty queue")
        eventually(
            lambda: user.run("mobula", "status").count("terminated mobula-cpu-") == 2,
            "the termination of both instances",
        )
    finally:
        send_signal(autoscaler, signal.SIGTERM)
        autoscaler.wait(WAIT_S)
        user.run("ray", "stop")
