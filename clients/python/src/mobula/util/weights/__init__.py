"""Sends new versions of a model's weights from a trainer to samplers. If few values have changed, only those travel.

The module uses only Mobula's public API. ``publish`` and ``update`` need NumPy.
"""

from __future__ import annotations

import operator
import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

import mobula
from mobula.exceptions import GetTimeoutError, ObjectLostError
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy
from mobula.util.weights._history import History, Plan

if TYPE_CHECKING:
    from mobula.util.weights._target import Target

__all__ = ["Update", "WeightStore"]

_POLL_S = 0.05
_WHOLE_COPY_ATTEMPTS = 3
"""How many versions an update tries if each is lost, and is replaced by a newer one while the update waits for it."""


@dataclass(frozen=True, slots=True)
class Update:
    """The result of `WeightStore.update`.

    Attributes:
        version: the version that the tensors now have.
        transfer: ``"patch"`` if only changes were read, ``"whole"`` if a whole copy was read, and ``"none"`` if the
            tensors already had the values of that version.
        size_bytes: the size of the patches or of the whole copy, without names and checksums.
    """

    version: int
    transfer: Literal["none", "patch", "whole"]
    size_bytes: int


class WeightStore:
    """The newest version of a model's weights, and the patches that lead to it.

    You can pass it to tasks and actors, and all copies refer to the same store. A small actor lists the versions, and
    stops when no copy is left.

    Args:
        max_patches: how many patches are kept. A sampler that is more versions behind gets a whole copy.
        actor_options: the options of the actor, such as ``{"name": "policy", "get_if_exists": True}``. By default, the
            actor prefers the node of the process that creates the store.

    Examples:
        >>> import numpy as np
        >>> from mobula.util.weights import WeightStore
        >>> store = WeightStore()
        >>> trained, used = {"w": np.ones(10_000)}, {"w": np.zeros(10_000)}
        >>> store.publish(trained)
        1
        >>> store.update(used)
        Update(version=1, transfer='whole', size_bytes=80000)
        >>> trained["w"][7] = 0.5
        >>> store.publish(trained)
        2
        >>> store.update(used).transfer, float(used["w"][7])
        ('patch', 0.5)
    """

    def __init__(self, *, max_patches: int = 8, actor_options: Mapping[str, object] | None = None) -> None:
        if operator.index(max_patches) < 0:
            raise ValueError(f"max_patches must be 0 or more, but is {max_patches}.")
        options: dict[str, Any] = {"num_cpus": 0, "durable": True, "max_restarts": -1, "max_task_retries": -1}
        given: dict[str, Any] = dict(actor_options or {})
        if not given.keys() & {"placement_group", "resources", "label_selector"}:
            # On a sampler's node, the actor would make the trainer depend on that node.
            node = mobula.get_runtime_context().get_node_id()
            options["scheduling_strategy"] = NodeAffinitySchedulingStrategy(node, soft=True)
        self._history: Any = mobula.remote(History).options(**options | given).remote(operator.index(max_patches))

    def publish(self, tensors: Mapping[str, object]) -> int:
        """Stores the present values of the tensors as the newest version, and returns its number.

        The numbers begin at 1 and never repeat. The call waits for no sampler. No other thread may change the tensors
        until it returns.

        Args:
            tensors: a state dict of torch, or a dict of NumPy arrays.

        Raises:
            TypeError: if a name is not a string, or a value is not a dense tensor or array.
        """
        from mobula.util.weights import _formats, _tensors

        whole = _formats.Whole.of(_tensors.wrap(tensors))
        publisher = mobula.get_runtime_context().get_worker_id()
        base = self._last_published_by(publisher)
        link = None
        if base is not None and (patch := _formats.Patch.between(base, whole)) is not None:
            link = base.manifest.digest(), mobula.put(patch), patch.size_bytes
        added = self._history.add.remote(
            publisher, whole.manifest.digest(), [mobula.put(whole)], whole.size_bytes, link
        )
        number: int = mobula.get(added)
        return number

    def _last_published_by(self, publisher: str) -> Any:
        """Returns the newest whole copy if this process has stored it. Another copy may be far away, or lost."""
        refs = mobula.get(self._history.newest_of.remote(publisher))
        try:
            return mobula.get(refs[0]) if refs else None
        except ObjectLostError:
            return None

    def latest_version(self, *, timeout: float | None = None) -> int:
        """Returns the number of the newest version, or 0 if there is none. It reads no weights.

        Args:
            timeout: the most seconds to wait for the store's actor. By default, there is no limit.

        Raises:
            GetTimeoutError: if the timeout has passed.
        """
        _check_timeout(timeout)
        number: int = mobula.get(self._history.number.remote(), timeout=timeout)
        return number

    def update(self, tensors: Mapping[str, object], *, timeout: float | None = None) -> Update:
        """Gives the tensors the values of the newest version, in place and bit for bit.

        If nothing has been published, it waits for the first version. It writes to the tensors only after it has
        received and verified all new values, so the errors below leave them unchanged. No other thread may use the
        tensors until it returns.

        Args:
            tensors: a state dict of torch, or a dict of NumPy arrays, with the published names, shapes and types.
            timeout: the most seconds to wait for a version and its values. By default, there is no limit.

        Raises:
            TypeError: if a name is not a string, or a value is not a dense tensor or array.
            ValueError: if the tensors do not match the published ones, or cannot be changed in place.
            GetTimeoutError: if the timeout has passed.
            ObjectLostError: if the newest version was lost with its node. The next ``publish`` replaces it.
            RuntimeError: if the newest version does not match its checksums.
        """
        from mobula.util.weights._target import Target

        _check_timeout(timeout)
        target = Target(tensors)
        deadline = None if timeout is None else time.monotonic() + timeout
        plan = self._plan(target.digest, deadline)
        if plan.whole is not None:
            return self._copy_whole(target, plan, deadline)
        if not plan.patches:
            return Update(plan.number, "none", 0)
        try:
            patches = mobula.get(plan.patches, timeout=_remaining(deadline))
        except ObjectLostError:
            patches = None
        if patches is not None and target.apply(patches):
            return Update(plan.number, "patch", plan.size_bytes)
        return self._copy_whole(target, self._plan(None, deadline), deadline)

    def _plan(self, digest: bytes | None, deadline: float | None) -> Plan:
        while True:
            plan: Plan | None = mobula.get(self._history.plan.remote(digest), timeout=_remaining(deadline))
            if plan is not None:
                return plan
            if deadline is not None and time.monotonic() + 2 * _POLL_S > deadline:
                time.sleep(max(0.0, deadline - time.monotonic()))
                raise GetTimeoutError("No weights were published within the timeout. Call publish first.")
            time.sleep(_POLL_S)

    def _copy_whole(self, target: Target, plan: Plan, deadline: float | None) -> Update:
        attempts = 1
        while True:
            try:
                whole = mobula.get(plan.whole, timeout=_remaining(deadline))
            except ObjectLostError as error:
                lost, plan = plan, self._plan(None, deadline)
                attempts += 1
                if plan.number == lost.number or attempts > _WHOLE_COPY_ATTEMPTS:
                    error.add_note(f"Version {lost.number} of the weights is lost. Update after the next publish.")
                    raise
            else:
                target.copy(whole)
                return Update(plan.number, "whole", plan.size_bytes)


def _check_timeout(timeout: float | None) -> None:
    if timeout is not None and not timeout > 0:  # Even a version that is ready needs a call of the store's actor.
        raise ValueError(f"timeout must be more than 0 seconds, or None, but is {timeout}.")


def _remaining(deadline: float | None) -> float | None:
    return None if deadline is None else max(0.0, deadline - time.monotonic())
