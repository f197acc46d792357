"""How a plan runs.

A plan is a tree of nodes (plan.py). Each is a generator that pulls from those before it, in the thread of whoever reads
the dataset. What flows are parts: refs of blocks with their sizes (parts.py). The reader never sees a block that it
does not ask for.

A node can also hand out work instead of parts: a function that makes blocks, such as the reading of a file. A stage
(stage.py) runs work and the steps that follow it in one streaming task, so that what passes between them is never
stored. A task that runs again resumes at a position in its input (segments.py, stream.py).

Memory is bounded by three rules. A task pauses when it is two blocks ahead of what its stage has taken. A stage takes
blocks, and starts tasks, only while it holds less than its share of the run's budget. The block that the reader waits
for is always taken, so the run goes on whatever the budget. For the same reason, so is every block of a task that holds
other resources than CPUs.
"""
