"""Inside an actor, vLLM starts a process that connects as another job, and puts its workers into the actor's placement
group.
"""

from pathlib import Path

import ray
from ray.util.scheduling_strategies import PlacementGroupSchedulingStrategy


@ray.remote(num_cpus=0)
class Engine:
    def __init__(self, model):
        from vllm import LLM

        self.llm = LLM(model, tensor_parallel_size=2, distributed_executor_backend="ray", enforce_eager=True)

    def generate(self, prompt):
        from vllm import SamplingParams

        return self.llm.generate(prompt, SamplingParams(temperature=0, max_tokens=8))[0].outputs[0].text


ray.init()
group = ray.util.placement_group([{"GPU": 1, "node:10.77.0.2": 0.001}, {"GPU": 1}])
strategy = PlacementGroupSchedulingStrategy(
    group, placement_group_bundle_index=0, placement_group_capture_child_tasks=True
)
engine = Engine.options(scheduling_strategy=strategy).remote(str(Path("model").absolute()))
assert ray.get(engine.generate.remote("Hello")) == Path("expected.txt").read_text()
