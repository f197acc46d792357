"""Generates a program from a seed. The steps depend on nothing else, but the timing of a run does."""

from __future__ import annotations

import random
from collections.abc import Collection
from dataclasses import replace
from typing import Any

from .guarantees import NO_RESTARTS, Rule, rules_of
from .steps import HOME, SERVERS, SLOTS, Step
from .work import SMALL

OPERATIONS = {
    "put": 4,
    "task": 16,
    "split": 4,
    "fail": 1,
    "crash": 1,
    "gather": 4,
    "scatter": 6,
    "unpack": 8,
    "stream": 5,
    "read": 10,
    "actor": 4,
    "nested_actor": 2,
    "call": 12,
    "restart": 1,
    "group": 2,
    "drop": 8,
    "check": 4,
    "settle": 3,
}
"""How often each operation is chosen."""
FAULTS = {"kill": 9, "drain": 4, "pause": 3, "partition": 4}
"""How often each fault is chosen."""
HOST_FAULTS = {"cable": 7, "power": 6, "delay": 5, "kill": 1, "drain": 1}
"""How often each fault is chosen on separate hosts."""
OPTIONAL = ("back_pressure", "detached", "relay", "long_faults")
"""Variants that can be left out, like operations and faults."""
LONG_S = 8.0
"""A fault of this length outlasts a lease. Separate hosts have a longer lease, and stretch such faults."""

_LENGTH = 60
_SIZES = (SMALL, 3_000, 150_000, 150_000, 700_000, 1_500_000)
_ACTORS_MAX = 4
_STREAMS_MAX = 3
_GROUPS_MAX = 2


def generate(seed: int, without: Collection[str] = (), faults: dict[str, int] = FAULTS) -> list[Step]:
    """Returns the program of a seed. It has none of the operations, faults and variants that ``without`` names."""
    return _Generator(seed, without, faults).program()


class _Generator:
    """Has a method for each operation. The method adds a step if the variables that the step needs exist."""

    def __init__(self, seed: int, without: Collection[str], faults: dict[str, int]) -> None:
        self.random = random.Random(seed)
        self.without = without
        self.faults = faults
        self.steps: list[Step] = []
        self.rules: dict[str, frozenset[Rule]] = {}
        self.values: list[str] = []
        self.groups: list[str] = []
        self.actors: dict[str, Step] = {}
        self.packs: dict[str, Step] = {}
        self.streams: dict[str, range] = {}  # The indexes of the unread items.

    def program(self) -> list[Step]:
        faults = self.random.sample(range(_LENGTH // 4, _LENGTH), self.random.randint(1, 3))
        for i in range(_LENGTH):
            if i in faults and not set(self.faults) <= set(self.without):
                self.fault()
            getattr(self, self.choose(OPERATIONS))()
        while self.packs:
            self.unpack()
        while self.streams:
            self.read()
        return self.steps

    def choose(self, weights: dict[str, int]) -> str:
        names = [name for name in weights if name not in self.without]
        return self.random.choices(names, [weights[name] for name in names])[0]

    def chance(self, probability: float, variant: str = "") -> bool:
        return self.random.random() < probability and variant not in self.without

    def add(self, step: Step) -> Step:
        self.steps.append(step)
        self.rules |= rules_of(step, self.rules)
        return step

    def define(self, op: str, prefix: str = "v", parts: int = 1, **details: Any) -> Step:
        """Adds a step with new variables, a random key and a random size."""
        name = f"{prefix}{len(self.steps)}"
        outputs = (name,) if parts == 1 else tuple(f"{name}.{i}" for i in range(parts))
        if prefix == "v":
            self.values += outputs
        return self.add(
            Step(op, outputs, key=self.random.randrange(1, 1000), size=self.random.choice(_SIZES), **details)
        )

    def inputs(self, certain: bool = False) -> tuple[str, ...]:
        """Chooses arguments. With ``certain``, it chooses only values that cannot be errors."""
        names = [name for name in self.values if not self.rules[name] or (not certain and self.chance(0.3))]
        return tuple(self.random.sample(names, min(len(names), self.random.randrange(4))))

    def slot(self) -> str:
        return self.random.choice((*SLOTS, *SLOTS, HOME, "", ""))

    def place(self) -> str:
        return self.random.choice(self.groups) if self.groups and self.chance(0.3) else self.slot()

    def seconds(self) -> float:
        return self.random.choice((0, 0, 0.02, 0.15))

    def fault(self) -> None:
        if self.chance(0.6):
            self.settle()
        slots = self.random.sample(SLOTS, 2)
        for slot in slots[: 2 if self.chance(0.35) else 1]:
            step = Step(self.choose(self.faults), target=slot, delay=self.random.choice((0, 0, 0.003, 0.02, 0.1)))
            if step.op in ("pause", "partition", "cable", "power"):
                step = replace(step, seconds=LONG_S if self.chance(0.4, "long_faults") else 0.7)
            if step.op == "partition":
                step = replace(step, other=self.random.choice([HOME, HOME, *(s for s in SLOTS if s != slot)]))
            if step.op == "delay":
                step = replace(
                    step,
                    target=self.random.choice((slot, HOME, SERVERS[0])),
                    seconds=self.random.choice((0.002, 0.01, 0.05)),
                )
            if step.op in ("cable", "power") and step.seconds != LONG_S and self.chance(0.5):
                step = replace(step, target=HOME if step.op == "cable" and self.chance(0.4) else SERVERS[0])
            if step.op == "kill" and self.chance(0.3):
                step = replace(step, flag="same_directory")
            self.add(step)

    def put(self) -> None:
        self.define("put")

    def task(self) -> None:
        flag = self.random.choices(("", "once", "cancelled"), (8, 1, 1))[0]
        self.define("task", inputs=self.inputs(), where=self.place(), seconds=self.seconds(), flag=flag)

    def split(self) -> None:
        self.define("split", parts=3, inputs=self.inputs(), where=self.place())

    def fail(self) -> None:
        self.define("fail", where=self.slot())

    def crash(self) -> None:
        self.define("crash", inputs=self.inputs(), where=self.slot())

    def gather(self) -> None:
        self.define("gather", inputs=self.inputs(), where=self.slot(), other=self.slot())

    def scatter(self) -> None:
        op = "relay" if self.chance(0.3, "relay") else "scatter"
        flag = "keep_inputs" if self.chance(0.7) else ""
        step = self.define(op, "p", inputs=self.inputs(certain=True), where=self.slot(), other=self.slot(), flag=flag)
        self.packs[step.outputs[0]] = step

    def unpack(self) -> None:
        if self.packs:
            name = self.random.choice(list(self.packs))
            self.values += self.add(
                Step("unpack", tuple(f"{name}.{i}" for i in range(4)), name, size=self.packs.pop(name).size)
            ).outputs

    def stream(self) -> None:
        if len(self.streams) == _STREAMS_MAX:
            return
        # A paused stream would block the later calls of its actor, so an actor with back pressure serves only that
        # stream.
        ahead = self.random.randint(1, 2) if self.chance(0.5, "back_pressure") else 0
        actors = [name for name in self.actors if not self.rules[name]]
        target = self.random.choice(actors) if actors and not ahead and self.chance(0.6) else ""
        if ahead and self.chance(0.3):
            target = self.define("actor", "a", where=self.slot()).outputs[0]
        count = self.random.randint(2, 6)
        where = "" if target else self.slot()
        step = self.define(
            "stream",
            "s",
            target=target,
            inputs=self.inputs(certain=True),
            where=where,
            seconds=self.seconds() / 3,
            count=count,
            ahead=ahead,
        )
        self.streams[step.outputs[0]] = range(count)

    def read(self) -> None:
        if not self.streams:
            return
        name = self.random.choice(list(self.streams))
        count = self.random.randint(1, 4)
        unread = self.streams.pop(name)
        self.values += self.add(
            Step("read", tuple(f"{name}.{i}" for i in unread[:count]), name, flag="" if unread[count:] else "last")
        ).outputs
        if unread[count:]:
            self.streams[name] = unread[count:]

    def actor(self) -> None:
        if len(self.actors) < _ACTORS_MAX:
            flag = "detached" if self.chance(0.25, "detached") else "once" if self.chance(0.25) else ""
            where = self.slot() if flag else self.place()
            step = self.define("actor", "a", inputs=self.inputs(certain=True), where=where, flag=flag)
            self.actors[step.outputs[0]] = step

    def nested_actor(self) -> None:
        if len(self.actors) < _ACTORS_MAX:
            where = self.random.choice(SLOTS)
            other = where if self.chance(0.6) else self.random.choice(SLOTS)
            step = self.define(
                "nested_actor", "a", where=where, other=other, flag="detached" if self.chance(0.4, "detached") else ""
            )
            self.actors[step.outputs[0]] = step

    def call(self) -> None:
        if not self.actors:
            return
        name = self.random.choice(list(self.actors))
        if NO_RESTARTS in self.rules[name]:
            self.define("accumulate", target=name, inputs=self.inputs(certain=True))
            return
        flag = "by_name" if self.actors[name].flag == "detached" and self.chance(0.5) else ""
        if self.chance(0.3):
            self.define("nested_call", target=name, inputs=self.inputs(), where=self.slot(), flag=flag)
        else:
            self.define("call", target=name, inputs=self.inputs(), seconds=self.seconds(), flag=flag)

    def restart(self) -> None:
        # An actor that is killed while it starts or restarts stays dead, and a fault can restart it at any time.
        names = [name for name in self.actors if not self.rules[name]]
        if names and not any(step.op in self.faults for step in self.steps):
            self.add(Step("restart", target=self.random.choice(names)))

    def group(self) -> None:
        if len(self.groups) < _GROUPS_MAX:
            self.groups += self.add(
                Step("group", (f"g{len(self.steps)}",), flag=self.random.choice(("PACK", "SPREAD", "STRICT_SPREAD")))
            ).outputs

    def drop(self) -> None:
        if self.streams and self.chance(0.1):
            name = self.random.choice(list(self.streams))
            del self.streams[name]
        elif self.actors and self.chance(0.15):
            name = self.random.choice(list(self.actors))
            del self.actors[name]
        elif self.values:
            name = self.values.pop(self.random.randrange(len(self.values)))
        else:
            return
        self.add(Step("drop", target=name))

    def check(self) -> None:
        if self.values:
            self.add(Step("check", target=self.random.choice(self.values)))

    def settle(self) -> None:
        self.add(Step("settle"))
