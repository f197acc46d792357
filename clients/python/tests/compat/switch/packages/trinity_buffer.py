"""Trinity-RFT: experiences pass from an actor to the driver through its queue. Its trainer and explorer need GPUs."""
# requires: trinity-rft==0.6.0

import asyncio

import ray
import torch
from trinity.buffer import get_buffer_reader, get_buffer_writer
from trinity.common.config import ExperienceBufferConfig
from trinity.common.experience import Experience

config = ExperienceBufferConfig(name="rollouts", storage_type="queue", batch_size=2, path="a.jsonl")


@ray.remote
class Explorer:
    async def explore(self):
        writer = get_buffer_writer(config)
        await writer.acquire()
        for step in range(4):
            await writer.write([Experience(tokens=torch.tensor([1, 2, step]), prompt_length=2, reward=float(step))])
        await writer.release()


async def rewards():
    reader = get_buffer_reader(config)
    explorer = Explorer.remote()
    await explorer.explore.remote()
    found = []
    try:
        while True:
            found.append([experience.reward for experience in await reader.read()])
    except StopAsyncIteration:
        return found


ray.init(namespace="training")
assert asyncio.run(rewards()) == [[0, 1], [2, 3]]
print("OK")
