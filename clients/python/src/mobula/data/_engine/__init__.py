"""The execution of plans.

A plan is a tree of nodes (plan.py). Each node is a generator that pulls from its inputs, in the thread that reads the
dataset. Nodes pass on parts, which are refs of blocks together with their sizes (parts.py). The reader fetches only the
blocks that it asks for.

A node can also provide work instead of parts. Work is a function that makes blocks, for example by reading a file. A
stage (stage.py) runs the work and the following steps in one streaming task, so intermediate results are never stored.
A retried task resumes at a position in its input (segments.py, stream.py).

Three rules limit the use of memory. A task pauses when it is two blocks ahead of the blocks that its stage has taken. A
stage takes blocks and starts tasks only while it holds less than its share of the run's budget. The block that the
reader waits for is always taken, so the run makes progress with any budget. For the same reason, a stage takes every
block of a task that holds resources other than CPUs.
"""
