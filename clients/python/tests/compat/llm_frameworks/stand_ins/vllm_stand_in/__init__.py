"""A platform plugin for vLLM that asks the cluster for GPUs and computes on the CPU.

The engine, its scheduler and its executors are vLLM's.
"""


def platform():
    return "vllm_stand_in.device.StandInPlatform"
