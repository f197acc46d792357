"""The classes that Tune and Train share.

They are checkpoints, run settings, results, and the session of the running function.
"""

from mobula.air._checkpoint import Checkpoint
from mobula.air._config import CheckpointConfig, FailureConfig, RunConfig, ScalingConfig, SyncConfig
from mobula.air._resources import PlacementGroupFactory
from mobula.air._result import Result
from mobula.air._session import Context, get_checkpoint, get_context, report

__all__ = [
    "Checkpoint",
    "CheckpointConfig",
    "Context",
    "FailureConfig",
    "PlacementGroupFactory",
    "Result",
    "RunConfig",
    "ScalingConfig",
    "SyncConfig",
    "get_checkpoint",
    "get_context",
    "report",
]
