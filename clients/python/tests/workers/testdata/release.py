"""A script that writes or opens a stored checkpoint: ``release.py write|open FILE``.

The samples beside it must keep opening, so never write one again. Add a new file for a new format.

- checkpoint-0.4.0.json was written by Mobula 0.4.0 on Python 3.11.
- catalog-1.json has a definition with version 1 of the catalog. It was written on Python 3.11 by ``catalog FILE``.
"""

import base64
import dataclasses
import enum
import json
import sys
from pathlib import Path
from typing import Any

import numpy as np

from mobula import _values

COMMAND, FILE = sys.argv[1:]
TAX = 7 if COMMAND == "write" else 19


class Status(enum.Enum):
    OPEN = 1


@dataclasses.dataclass
class Line:
    price: int

    def total(self) -> int:
        return self.price + TAX


class Shop:
    @dataclasses.dataclass
    class Config:
        size: int


class Store:
    @dataclasses.dataclass
    class Config:
        size: int


def tax() -> int:
    return TAX


def states() -> list[Any]:
    """Returns a state whose classes have pickles of their own, and a state that is one pickle."""
    objects = [Line(100), Status.OPEN, Shop.Config(1), Store.Config(2)]
    return [(objects, np.zeros(2), None), (objects, np.zeros(2), tax)]


class Cart:
    def use(self) -> object:
        return states


def store(values: list[_values.Packed]) -> None:
    parts = [[base64.b64encode(part).decode() for part in (v.meta, *v.buffers)] for v in values]
    Path(FILE).write_text(json.dumps(parts, indent=2) + "\n")


if COMMAND == "write":
    store([_values.pack(state) for state in states()])
else:
    from mobula._release import catalog, matching, restore

    if COMMAND == "catalog":
        store([catalog.attach(_values.pack_definition(Shop), Shop)])
        sys.exit()
    for (meta, *buffers), new in zip(json.loads(Path(FILE).read_text()), states(), strict=True):
        release = matching.Release(Cart(), True, list)
        state: Any = restore.loads(base64.b64decode(meta), [base64.b64decode(b) for b in buffers], release)
        objects, array, function = state
        print(objects == new[0], objects[0].total(), array.flags.writeable, function is new[2])
