"""A job with as many tasks as the first argument says, of which one in 10,000 fails."""

import sys

import mobula

BATCH = 10_000


@mobula.remote
def step(index: int) -> int:
    if index % BATCH == 0:
        raise KeyError(index)
    return index


mobula.init()
tasks = int(sys.argv[1])
for start in range(0, tasks, BATCH):
    refs = [step.remote(index) for index in range(start, min(start + BATCH, tasks))]
    mobula.wait(refs, num_returns=len(refs))
print(f"job {mobula.get_runtime_context().get_job_id()}\n", end="", flush=True)
