"""Checks that a framework which has exited holds no GPU."""

import ray

ray.init("auto")
assert ray.util.placement_group([{"GPU": 1}] * int(ray.cluster_resources()["GPU"])).wait(60), ray.available_resources()
