"""RayOrch: a pipeline of two pools of actors runs once, and then twice on the same actors."""
# requires: rayorch==0.1.1

import ray
import rayorch


class Scale:
    def __init__(self, factor):
        self.factor = factor

    def run(self, numbers):
        return [number * self.factor for number in numbers]


class TimesSix(rayorch.Pipeline):
    def __init__(self):
        self.double = rayorch.RayModule(Scale).pre_init(2).ray_options(replicas=2, batch_size=4)
        self.triple = rayorch.RayModule(Scale).pre_init(3).ray_options(replicas=2, batch_size=4)

    def forward(self, numbers):
        return self.triple(self.double(numbers))


ray.init(num_cpus=4)
result = TimesSix().run(list(range(10)), input_batch_size=3, max_active_input_batches=2)
assert list(result.outputs) == list(range(0, 60, 6))
with rayorch.Executor(TimesSix()) as executor:
    assert list(executor.run([1, 2]).outputs) == [6, 12]
    assert list(executor.run([5]).outputs) == [30]
print("OK")
