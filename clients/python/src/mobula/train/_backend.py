"""How a framework is set up on a group of workers."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from mobula._library_api.ray_options import refuse_attributes

if TYPE_CHECKING:
    from mobula.train._group import WorkerGroup


@refuse_attributes("has_replica_groups")
class Backend:
    """Sets up a framework.

    Its methods are called in the driver, for every group that starts, and reach the workers through the group.

    Before ``on_start`` each worker has RANK, WORLD_SIZE, LOCAL_RANK, LOCAL_WORLD_SIZE, NODE_RANK, MASTER_ADDR and
    MASTER_PORT in its environment, which is all that many frameworks need.
    """

    share_cuda_visible_devices = False
    """Whether a worker sees the GPUs of all workers on its node, which NCCL requires."""

    def on_start(self, worker_group: WorkerGroup, backend_config: Any) -> None:
        """Connects the workers."""

    def on_training_start(self, worker_group: WorkerGroup, backend_config: Any) -> None:
        """Is called just before the training function starts."""

    def on_shutdown(self, worker_group: WorkerGroup, backend_config: Any) -> None:
        """Disconnects the workers after a successful run.

        After a failed or interrupted run, the workers are killed instead.
        """


@refuse_attributes("framework to_dict")
class BackendConfig:
    """The settings of a Backend."""

    @property
    def backend_cls(self) -> type[Backend]:
        """The backend that is given these settings."""
        return Backend

    @property
    def train_func_context(self) -> Callable[[], contextlib.AbstractContextManager[object]]:
        """Returns the factory of a context manager that is entered around the training function, on its thread."""
        return contextlib.nullcontext
