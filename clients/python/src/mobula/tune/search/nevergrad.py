"""Search by Nevergrad's optimizers."""

from __future__ import annotations

import contextlib
import copy
import threading
from collections.abc import Sequence
from concurrent.futures import Future
from typing import Any

from mobula._library_api.ray_options import refuse_attributes
from mobula.air._metrics import Metrics
from mobula.tune.search._axes import Span
from mobula.tune.search._flat import FlatSearcher, library
from mobula.tune.search.sample import Categorical, Integer

__all__ = ["NevergradSearch"]

_FAILED_LOSS = 1e20
"""The loss of a failed trial, while no trial has succeeded. Nevergrad warns of larger numbers."""


def _nevergrad() -> Any:
    return library("nevergrad", "NevergradSearch", "nevergrad")


def _parameter(axis: Span | Categorical) -> object:
    kinds = _nevergrad().p
    if isinstance(axis, Categorical):
        return kinds.Choice(range(len(axis)))
    if axis.normal:
        return kinds.Scalar(init=axis.normal.mean).set_mutation(sigma=axis.normal.sd)
    parameter = (kinds.Log if axis.log else kinds.Scalar)(lower=axis.low, upper=axis.high)
    return parameter.set_integer_casting() if isinstance(axis.domain, Integer) else parameter


def _is_sequential(optimizer: Any) -> bool:
    """Reports whether an optimizer would block in ``ask`` until it has the previous result.

    An optimizer such as ``NGOpt`` does not say so itself, but passes its calls to others that do.
    """
    kind = _nevergrad().optimization.Optimizer
    found = {id(optimizer): optimizer}
    unvisited = [optimizer]
    while unvisited:
        for value in vars(unvisited.pop()).values():
            for part in value if isinstance(value, list) and value and isinstance(value[0], kind) else [value]:
                if isinstance(part, kind) and id(part) not in found:
                    found[id(part)] = part
                    unvisited.append(part)
    return any(each.no_parallelization for each in found.values())


def _ask_as_daemon(optimizer: Any) -> Any:
    """Asks on a daemon thread. The thread that an optimizer may start is then one too, and lets the process exit."""
    answer: Future[Any] = Future()

    def ask() -> None:
        try:
            answer.set_result(optimizer.ask())
        except BaseException as error:
            answer.set_exception(error)

    threading.Thread(target=ask, name="mobula-nevergrad", daemon=True).start()
    return answer.result()


@refuse_attributes("convert_search_space")
class NevergradSearch(FlatSearcher):
    """Asks an optimizer of Nevergrad for configurations. A trial without a finite result counts as the worst so far.

    Args:
        optimizer: a class such as ``nevergrad.optimizers.OnePlusOne``, a configured optimizer, or an instance that
            already has its parametrization. The default is ``NGOpt``. If that fails, or cannot propose a
            trial while another one runs, ``OnePlusOne`` continues from its best result.
        optimizer_kwargs: arguments of the optimizer's class. Its ``budget`` is by default ``num_samples``.
        space: instead of the experiment's space: Tune's domains, or a ``nevergrad.p.Dict``. For an instance whose
            parametrization is a vector, it is the list of the names of its elements.
        metric: what is optimized.
        mode: "min" or "max".
        points_to_evaluate: configurations that are tried first.
    """

    _is_replaceable = False  # A searcher that version 0.4.0 has stored lacks the attribute.

    def __init__(
        self,
        optimizer: Any = None,
        optimizer_kwargs: Metrics | None = None,
        space: Any = None,
        metric: str | None = None,
        mode: str | None = None,
        points_to_evaluate: Sequence[Metrics] | None = None,
    ) -> None:
        nevergrad = _nevergrad()
        is_instance = isinstance(optimizer, nevergrad.optimization.Optimizer)
        self._native = space if isinstance(space, nevergrad.p.Parameter) else None
        self._names = list(space) if isinstance(space, list | tuple) else None
        if is_instance and (optimizer_kwargs or (space is not None and self._names is None)):
            raise ValueError("an instance of an optimizer has its own options and space: pass its class instead")
        if self._names is not None and not (is_instance and len(self._names) == optimizer.dimension):
            raise ValueError("a list of names needs an instance of an optimizer with one dimension for each name")
        own = space if isinstance(space, dict) else None
        super().__init__(own, metric, mode, points_to_evaluate, is_native=is_instance or self._native is not None)
        self._create = None if is_instance else optimizer or nevergrad.optimizers.NGOpt
        self._is_replaceable = optimizer is None
        self._options = dict(optimizer_kwargs or {})
        self._nevergrad_opt: Any = optimizer if is_instance else None
        self._candidates: dict[str, Any] = {}
        self._worst: float | None = None

    def set_search_properties(self, metric: str | None, mode: str | None, config: Metrics, **spec: object) -> bool:
        """Adopts the experiment's metric, mode and number of samples, and its space unless the searcher has its own."""
        if isinstance(samples := spec.get("num_samples"), int) and samples > 0:
            self._options.setdefault("budget", samples)
        return super().set_search_properties(metric, mode, config)

    @property
    def optimizer(self) -> Any:
        """The instance of the optimizer, for example for its ``recommend``."""
        free = self._free_axes()
        if self._nevergrad_opt is None:
            assert self._create is not None
            space = self._native
            if space is None:
                space = _nevergrad().p.Dict(**{name: _parameter(axis) for name, axis in free.items()})
            self._nevergrad_opt = self._create(space, **self._options)
        return self._nevergrad_opt

    def _named(self, value: Any) -> Metrics:
        """Returns the value of a candidate by the names of its parts."""
        if self._names is not None:
            return dict(zip(self._names, value, strict=True))
        if isinstance(self.optimizer.parametrization, _nevergrad().p.Instrumentation) and not value[0]:
            return dict(value[1])
        if not isinstance(value, dict):
            raise ValueError("the parametrization has no names: use nevergrad.p.Dict, or pass the names as space")
        return dict(value)

    def suggest(self, trial_id: str) -> Metrics | None:
        """Returns a given point or the optimizer's. A sequential optimizer first waits for the running trial."""
        if self._candidates and _is_sequential(self.optimizer):
            if not self._is_replaceable:
                return None
            self._replace_optimizer()
        point = self._points.pop(0) if self._points else {}
        if point:
            candidate = self.optimizer.parametrization.sample()
            values = self._named(candidate.value)
            values |= self._proposal(point, list(values))
            if self._names is not None:
                candidate.value = list(values.values())
            else:
                candidate.value = values if isinstance(candidate.value, dict) else ((), values)
        else:
            candidate = self._ask()
        self._candidates[trial_id] = candidate
        return self._config(self._named(candidate.value), point)

    def _ask(self) -> Any:
        try:
            return _ask_as_daemon(self.optimizer)
        except TypeError as error:
            if "Python scalars" not in str(error):
                raise
            if not self._is_replaceable:
                error.add_note(
                    "The metamodels of Nevergrad 1.0.12 do not work with NumPy 2.4: "
                    "pip install 'numpy<2.4', or choose another optimizer, such as OnePlusOne"
                )
                raise
        self._replace_optimizer()
        return self.optimizer.ask()

    def _replace_optimizer(self) -> None:
        """Continues with ``OnePlusOne``, which learns the best result so far and those of the running trials."""
        old = self.optimizer
        new = _nevergrad().optimizers.OnePlusOne(old.parametrization.copy(), **self._options)
        child = new.parametrization.spawn_child
        if old.num_tell:
            best = old.current_bests["minimum"]
            new.tell(child(best.parameter.value), best.get_estimation("minimum"))
        self._candidates = {trial: child(candidate.value) for trial, candidate in self._candidates.items()}
        self._nevergrad_opt, self._is_replaceable = new, False

    def save(self, checkpoint_path: str) -> None:
        """Writes the state. A sequential choice of the default cannot be pickled, so its successor is written."""
        if self._is_replaceable and self._nevergrad_opt is not None and _is_sequential(self._nevergrad_opt):
            successor = copy.copy(self)
            successor._replace_optimizer()
            successor.save(checkpoint_path)
        else:
            super().save(checkpoint_path)

    def on_trial_complete(self, trial_id: str, result: Metrics | None = None, error: bool = False) -> None:
        """Passes the result to the optimizer."""
        if (loss := None if error else self._loss(result)) is None:
            loss = _FAILED_LOSS if self._worst is None else self._worst
        else:
            self._worst = loss if self._worst is None else max(loss, self._worst)
        # Some optimizers cannot learn from a starting point.
        with contextlib.suppress(_nevergrad().errors.TellNotAskedNotSupportedError):
            self.optimizer.tell(self._candidates.pop(trial_id), loss)
