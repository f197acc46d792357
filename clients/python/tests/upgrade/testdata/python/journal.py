"""Appends entries to durable actors. ../README.md describes it."""

import dataclasses
import json
import sys

import numpy as np

import mobula


@dataclasses.dataclass
class Entry:
    """A state has this class by value, and the array beside the pickle."""

    text: np.ndarray


@mobula.remote(
    durable=True, max_restarts=-1, max_task_retries=-1, lifetime="detached", num_cpus=0, resources={"member": 0.01}
)
class Journal:
    def __init__(self):
        self.entries = []

    def add(self, entry):
        self.entries.append(Entry(np.frombuffer(entry.encode(), np.uint8)))
        return [entry.text.tobytes().decode() for entry in self.entries]

    def __checkpoint__(self):
        return self.entries

    def __restore__(self, entries):
        self.entries = entries


def add(name, entry):
    deploy = sys.argv[1] == "deploy"
    journal = Journal.options(name=name, replace=True).remote() if deploy else mobula.get_actor(name)
    return mobula.get(journal.add.remote(entry))


mobula.init(namespace="kept")
print(json.dumps({name: add(name, entry) for name, entry in json.load(sys.stdin).items()}))
