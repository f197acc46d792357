"""AReaL: its Ray scheduler creates and deletes workers in placement groups. Its engines need GPUs."""
# requires: areal==1.0.4 omegaconf==2.4.0.dev2 hydra-core==1.4.0.dev1 swanboard==0.1.9b1
# hostname: 10.77.0.1

import time

import ray
from areal.api import Job
from areal.api.cli_args import BaseExperimentConfig, SchedulingSpec
from areal.infra.scheduler.ray import RayScheduler

ray.init(num_cpus=4)
config = BaseExperimentConfig(experiment_name="test", trial_name="first")
config.cluster.name_resolve.nfs_record_root = "names"
scheduler = RayScheduler(startup_timeout=180, exp_config=config)
spec = SchedulingSpec(cpu=1, gpu=0, mem=1, ray_placement_strategy="separate")
assert scheduler.create_workers(Job(role="actor", replicas=2, tasks=[spec])) == ["actor/0", "actor/1"]
assert [worker.id for worker in scheduler.get_workers("actor")] == ["actor/0", "actor/1"]
scheduler.delete_workers()
while ray.available_resources().get("CPU") != 4:
    time.sleep(0.5)
print("OK")
