"""The ids, refs and generators of Ray's extension module ``ray._raylet``."""

from __future__ import annotations

import enum

from mobula._calls.ids import (
    ActorClassID,
    ActorID,
    BaseID,
    FunctionID,
    JobID,
    NodeID,
    PlacementGroupID,
    TaskID,
    UniqueID,
    WorkerID,
)
from mobula._calls.refs import ObjectRef
from mobula._calls.streams import DynamicObjectRefGenerator, ObjectRefGenerator

__all__ = [
    "ActorClassID",
    "ActorID",
    "BaseID",
    "DynamicObjectRefGenerator",
    "FunctionID",
    "JobID",
    "Language",
    "NodeID",
    "OPTIMIZED",
    "ObjectID",
    "ObjectRef",
    "ObjectRefGenerator",
    "PlacementGroupID",
    "StreamingObjectRefGenerator",
    "TaskID",
    "UniqueID",
    "WorkerID",
]

ObjectID = ObjectRef
StreamingObjectRefGenerator = ObjectRefGenerator
# `ray microbenchmark` warns when it runs on a debug build.
OPTIMIZED = True


class Language(enum.Enum):
    """The languages that tasks are written in."""

    PYTHON = 0
    JAVA = 1
    CPP = 2
