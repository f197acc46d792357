"""What can be tuned: functions, classes, trainers and names, and the wrappers that give them data and resources."""

from __future__ import annotations

import functools
import importlib
import inspect
from collections.abc import Callable, Mapping
from typing import Any, Protocol, TypeAlias, TypeVar

import mobula
from mobula._library_api.ray_options import BRIDGE_ADVICE
from mobula._library_api.signatures import read_signature
from mobula.air import PlacementGroupFactory, ScalingConfig
from mobula.air._metrics import Metrics
from mobula.tune._errors import TuneError
from mobula.tune._function import second_argument
from mobula.tune._trainable import Trainable

Runnable: TypeAlias = type[Trainable] | Callable[..., object]


class Trainer(Protocol):
    """Something that can be made a trial, as the trainers of ``mobula.train``."""

    def as_trainable(self) -> Runnable:
        """Returns the function or class of a trial."""
        ...


Tunable: TypeAlias = Runnable | Trainer | str
Amounts: TypeAlias = Mapping[str, object] | PlacementGroupFactory | ScalingConfig
Resources: TypeAlias = Amounts | Callable[[Metrics], Amounts]
T = TypeVar("T", bound=Runnable)

_ALGORITHMS = ("PPO", "DQN", "A3C", "ES")
_ONE_CPU = PlacementGroupFactory([{"CPU": 1}])
_registered: dict[str, Runnable] = {}


def register_trainable(name: str, trainable: Runnable, warn: bool = True) -> None:
    """Registers a function or class under a name that this program's experiments can use."""
    _registered[name] = resolve(trainable)


def register_env(name: str, env_creator: Callable[..., object]) -> None:
    """Registers an environment for reinforcement learning. It is the same as ``mobula.rl.register_env``."""
    importlib.import_module("mobula.rl").register_env(name, env_creator)


def get_trainable_cls(trainable_name: str) -> Runnable:
    """Returns what was registered under a name, or the algorithm of ``mobula.rl`` that has it."""
    if trainable_name in _registered:
        return _registered[trainable_name]
    if trainable_name not in _ALGORITHMS:
        raise TuneError(
            f"no trainable is registered as {trainable_name!r}, only {', '.join([*_registered, *_ALGORITHMS])}; "
            f"{BRIDGE_ADVICE}"
        )
    algorithm: Runnable = importlib.import_module("mobula.rl").algorithm_class(trainable_name)
    return algorithm


def _runnable(trainable: Any) -> Any:
    if isinstance(trainable, str):
        return get_trainable_cls(trainable)
    if hasattr(trainable, "as_trainable") and not isinstance(trainable, type):
        return trainable.as_trainable()
    if isinstance(trainable, mobula.RemoteFunction | mobula.ActorClass):
        raise TypeError(
            "a trainable must not be decorated with @remote: Tune starts the processes, "
            "and with_resources sets their resources"
        )
    if not (issubclass(trainable, Trainable) if isinstance(trainable, type) else callable(trainable)):
        raise TypeError(
            "a trainable must be a function, a subclass of Trainable, a trainer or a registered name, "
            f"not {trainable!r}"
        )
    return trainable


def resolve(trainable: Tunable) -> Runnable:
    """Returns the function or class that trials run. Raises TypeError or ValueError if it is not fit for that."""
    found: Runnable = _runnable(trainable)
    if not isinstance(found, type):
        second_argument(found)
    return found


def name_of(trainable: object) -> str:
    """Returns what an experiment and its trials are named after."""
    if isinstance(trainable, functools.partial):
        return name_of(trainable.func)
    return trainable if isinstance(trainable, str) else getattr(trainable, "__name__", type(trainable).__name__)


def _wrapped(trainable: Any, refs: Mapping[str, mobula.ObjectRef[Any]]) -> Any:
    """Returns a new function or class that does the same, and is passed stored values by name."""

    def values() -> Metrics:
        return {name: mobula.get(ref)[0] for name, ref in refs.items()}

    if isinstance(trainable, type):
        base: Any = trainable

        def setup(self: Trainable, config: Metrics, **more: object) -> None:
            base.setup(self, config, **values(), **more)

        return type(base)(base.__name__, (base,), {"setup": setup, "_unwrapped": base})

    def call(*args: object, **more: object) -> object:
        return trainable(*args, **values(), **more)

    signature = read_signature(trainable)
    try:
        signature.bind_partial({}, **refs)
    except TypeError as e:
        raise TypeError(f"{name_of(trainable)}{signature} cannot take a configuration and {list(refs)}: {e}") from None
    left = [p.replace(annotation=p.empty) for p in signature.parameters.values() if p.name not in refs]
    call.__name__ = name_of(trainable)
    vars(call).update(
        __signature__=inspect.Signature(left), _resources=getattr(trainable, "_resources", None), _unwrapped=trainable
    )
    return call


def with_parameters(trainable: T | None = None, /, **parameters: object) -> T:
    """Returns a trainable that gets further arguments, such as its training data.

    Each value is stored once for all trials, and arrays are shared read-only.

    Args:
        trainable: a function, or a subclass of `Trainable`.
        **parameters: the arguments. The function, or the class's ``setup``, gets them after the configuration.

    Examples:
        >>> from mobula import tune
        >>> def objective(config, values):
        ...     return {"total": config["factor"] * sum(values)}
        >>> trainable = tune.with_parameters(objective, values=[1, 2, 3])
        >>> results = tune.Tuner(trainable, param_space={"factor": 10}, run_config=tune.RunConfig(verbose=0)).fit()
        >>> results[0].metrics["total"]
        60
    """
    # Otherwise that keyword is one of the arguments.
    given: Any = parameters.pop("trainable", None) if trainable is None else trainable
    # in a list, a ref stays one
    wrapped: T = _wrapped(_runnable(given), {name: mobula.put([value]) for name, value in parameters.items()})
    return wrapped


def with_resources(trainable: Tunable, resources: Resources) -> Runnable:
    """Returns a trainable whose trials reserve these resources instead of one CPU.

    Args:
        trainable: a function, a subclass of `Trainable`, a trainer or a registered name.
        resources: a dict such as ``{"cpu": 2, "gpu": 0.5}``, a `PlacementGroupFactory`, a ScalingConfig, or a function
            that returns one of those for a configuration. A dict that omits "cpu" reserves no CPU.

    Examples:
        >>> from mobula import tune
        >>> def objective(config):
        ...     return tune.get_context().get_trial_resources().required_resources
        >>> trainable = tune.with_resources(objective, {"cpu": 0.5})
        >>> tune.Tuner(trainable, run_config=tune.RunConfig(verbose=0)).fit()[0].metrics["CPU"]
        0.5
    """
    wrapped: Any = _wrapped(_runnable(trainable), {})
    wrapped._resources = resources if callable(resources) else _bundles(resources)
    runnable: Runnable = wrapped
    return runnable


def resources_of(trainable: Runnable, config: Metrics) -> PlacementGroupFactory:
    """Returns what a trial holds."""
    asked: Any = getattr(trainable, "_resources", None) or getattr(trainable, "default_resource_request", None)
    return _bundles(asked(config) if callable(asked) else asked)


def _bundles(amounts: Any) -> PlacementGroupFactory:
    if not amounts:
        return _ONE_CPU
    if isinstance(amounts, ScalingConfig):
        return amounts.as_placement_group_factory()
    if isinstance(amounts, PlacementGroupFactory):
        return amounts
    if not isinstance(amounts, Mapping):
        raise TypeError(
            f'resources must be a dict such as {{"cpu": 2, "gpu": 1}} or a PlacementGroupFactory, not {amounts!r}'
        )
    own = {
        name.upper() if name in ("cpu", "gpu") else name: amount
        for name, amount in amounts.items()
        if amount is not None
    }
    own.update(own.pop("custom_resources", {}))
    extra = {"CPU": own.pop("extra_cpu", 0), "GPU": own.pop("extra_gpu", 0)}
    return PlacementGroupFactory([own, extra])
