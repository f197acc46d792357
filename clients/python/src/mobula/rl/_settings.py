"""Validates settings under their names in any version of RLlib. Each setting is either honoured or refused."""

from __future__ import annotations

import difflib
import math
from collections.abc import Collection, Iterable, Mapping
from numbers import Integral, Real

from mobula._library_api.ray_options import BRIDGE_ADVICE, unsupported
from mobula.rl._types import Settings

ALIASES = {
    "lambda": "lambda_",
    "framework": "framework_str",
    "callbacks": "callbacks_class",
    "model_config": "model",
    "model_config_dict": "model",
    "num_workers": "num_env_runners",
    "num_rollout_workers": "num_env_runners",
    "num_envs_per_worker": "num_envs_per_env_runner",
    "num_cpus_per_worker": "num_cpus_per_env_runner",
    "num_gpus_per_worker": "num_gpus_per_env_runner",
    "custom_resources_per_worker": "custom_resources_per_env_runner",
    "num_cpus_for_driver": "num_cpus_for_main_process",
    "num_cpus_for_local_worker": "num_cpus_for_main_process",
    "num_cpus_per_learner": "num_cpus_for_main_process",
    "num_gpus_per_learner": "num_gpus",
    "num_learner_workers": "num_learners",
    "sample_batch_size": "rollout_fragment_length",
    "train_batch_size_per_learner": "train_batch_size",
    "timesteps_per_batch": "train_batch_size",
    "num_sgd_iter": "num_epochs",
    "sgd_minibatch_size": "minibatch_size",
    "sgd_batchsize": "minibatch_size",
    "sgd_stepsize": "lr",
    "stepsize": "lr",
    "shuffle_sequences": "shuffle_batch_per_epoch",
    "learning_starts": "num_steps_sampled_before_learning_starts",
    "evaluation_num_workers": "evaluation_num_env_runners",
    "evaluation_num_episodes": "evaluation_duration",
    "timesteps_per_iteration": "min_sample_timesteps_per_iteration",
    "min_iter_time_s": "min_time_s_per_iteration",
    "metrics_smoothing_episodes": "metrics_num_episodes_for_smoothing",
    "report_length": "metrics_num_episodes_for_smoothing",
    "recreate_failed_workers": "restart_failed_env_runners",
    "recreate_failed_env_runners": "restart_failed_env_runners",
    "ignore_worker_failures": "ignore_env_runner_failures",
    "max_num_worker_restarts": "max_num_env_runner_restarts",
}
"""Other names of settings."""

_EITHER = (False, True)
FIXED: dict[str, tuple[object, ...]] = {
    # Choices among RLlib's implementations of the same thing.
    "enable_rl_module_and_learner": (True, False),
    "enable_env_runner_and_connector_v2": (True, False),
    "_enable_new_api_stack": _EITHER,
    "_enable_rl_module_api": _EITHER,
    "_enable_learner_api": _EITHER,
    "enable_connectors": _EITHER,
    "simple_optimizer": _EITHER,
    "use_pytorch": _EITHER,
    "eager": _EITHER,
    "eager_tracing": _EITHER,
    "create_env_on_driver": _EITHER,
    "create_env_on_local_worker": _EITHER,
    "disable_env_checking": _EITHER,
    "num_learners": (0, 1),
    # Features that can only be off, or only on.
    "compress_observations": (False,),
    "count_steps_by": ("env_steps",),
    "evaluation_parallel_to_training": (False,),
    "input": ("sampler",),
    "log_sys_usage": (False,),
    "monitor": (False,),
    "no_done_at_end": (False,),
    "noisy": (False,),
    "num_atoms": (1,),
    "output": (None,),
    "remote_worker_envs": (False,),
    "sample_async": (False,),
    "soft_horizon": (False,),
    "use_critic": (True,),
}
"""Settings of RLlib that cannot be changed, with the values that match Mobula's behaviour.

The first value is the default.
"""


def canonical(
    owner: str,
    given: Mapping[str, object],
    known: Collection[str],
    *,
    aliases: Mapping[str, str],
    fixed: Mapping[str, tuple[object, ...]],
) -> Settings:
    """Returns settings under their canonical names.

    If a setting is given twice, the later value wins. Raises ValueError for an unsupported setting.
    """
    found = {}
    for written, value in given.items():
        name = aliases.get(written, written)
        if name in fixed:
            if value not in fixed[name]:
                raise unsupported(f"{written}={value!r}", f"it must be {' or '.join(map(repr, fixed[name]))}")
            found[name] = value
        elif name in known:
            found[name] = value
        else:
            close = difflib.get_close_matches(
                written, [*known, *(old for old, new in aliases.items() if new in known)], n=1, cutoff=0.8
            )
            guess = f" (did you mean {close[0]!r}?)" if close else ""
            raise unsupported(repr(written), f"{owner} has no setting {written!r}{guess}")
    return found


def refuse_hooks(cls: type, hooks: Iterable[str]) -> None:
    """Raises ValueError if a class of the user's defines one of these methods.

    RLlib calls them, and Mobula does not.
    """
    for hook in hooks:
        if callable(getattr(cls, hook, None)):
            raise unsupported(f"the method {hook} of {cls.__name__}", "it would never be called")


def attribute_or_advice(owner: object, name: str) -> object:
    """Implements ``__getattr__``: the error for a missing public attribute says how to run RLlib, which may have it."""
    try:
        return object.__getattribute__(owner, name)
    except AttributeError as error:
        if name.startswith("_") or error.name != name:
            raise
        raise AttributeError(f"{error}; {BRIDGE_ADVICE}", name=name, obj=owner) from None


def whole(name: str, value: object, least: int) -> int:
    """Converts a whole number such as 1e5 or 4000.0 to an int. Raises ValueError for any other value."""
    if not (isinstance(value, Integral | float) and float(value).is_integer() and int(value) >= least):
        raise ValueError(f"{name} must be a whole number of at least {least}, not {value!r}")
    return int(value)


def number(name: str, value: object, most: float = math.inf) -> float:
    """Returns a number from 0 to most as a float. Raises ValueError for anything else."""
    if not (isinstance(value, Real) and 0 <= float(value) <= most):
        bounds = "that is not negative" if most == math.inf else f"from 0 to {most}"
        raise ValueError(f"{name} must be a number {bounds}, not {value!r}")
    return float(value)


def check_choice(name: str, value: object, *choices: object) -> None:
    """Raises ValueError unless the value is among the choices."""
    if value not in choices:
        raise unsupported(f"{value!r} as {name}", f"{name} must be {' or '.join(map(repr, choices))}")


def check_schedule(name: str, value: object) -> None:
    """Raises ValueError unless the value is a Schedule."""
    if not isinstance(value, list | tuple):
        number(name, value)
        return
    pairs = [
        (number(name, pair[0]), number(name, pair[1]))
        for pair in value
        if isinstance(pair, list | tuple) and len(pair) == 2
    ]
    if not pairs or len(pairs) < len(value) or pairs != sorted(pairs, key=lambda pair: pair[0]):
        raise ValueError(f"{name} must be a number, or pairs of (steps, number) with rising steps, not {value!r}")
