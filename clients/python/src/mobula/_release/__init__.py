"""Restores the state of an actor with the classes and functions of the release that runs the actor.

A checkpoint is an ordinary value. It names the classes that a worker can import, and it contains the code of all other
classes, such as those of a script. Either may come from an earlier release.

- `saved` lists the code in a checkpoint, and runs none of it.
- `code` finds the code of a release in the memory of a process.
- `catalog` sends the code that the actor's class does not refer to, from the driver to the worker.
- `matching` decides which class or function of the release stands for a saved one.
- `restore` unpickles the checkpoint with those decisions.
"""
