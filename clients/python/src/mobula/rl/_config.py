"""The settings that all algorithms have."""

from __future__ import annotations

import copy
from collections.abc import Callable, Collection, ItemsView, KeysView, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar, Literal, Self

from mobula._library_api.ray_options import unsupported
from mobula.rl._callbacks import RLlibCallback
from mobula.rl._registry import algorithm_class
from mobula.rl._settings import (
    ALIASES,
    FIXED,
    attribute_or_advice,
    canonical,
    check_choice,
    check_schedule,
    number,
    whole,
)
from mobula.rl._specs import MODEL_DEFAULTS, DefaultModelConfig, MultiRLModuleSpec, RLModuleSpec
from mobula.rl._types import DEFAULT_POLICY_ID, EnvCreator, PolicyID, Schedule, Settings, Space

if TYPE_CHECKING:
    from mobula.rl._algorithm import Algorithm

_DICT_NAMES = {"lambda_": "lambda", "framework_str": "framework", "callbacks_class": "callbacks"}
_MERGED = (
    "model",
    "env_config",
    "replay_buffer_config",
    "exploration_config",
    "evaluation_config",
    "callback_functions",
)
"""The settings that are dicts, and that an update merges instead of replacing."""


@dataclass(kw_only=True)
class AlgorithmConfig:
    """The settings that all algorithms have, as attributes. Create a subclass, such as `PPOConfig`.

    Each method that changes settings accepts any setting, and returns the configuration. The methods are ``training``,
    ``environment``, ``env_runners``, ``evaluation``, ``multi_agent``, ``debugging`` and RLlib's other sections.

    Names are validated immediately. Values are validated when the algorithm is built, because until then they may be
    Tune search spaces.

    Examples:
        >>> from mobula import rl
        >>> config = rl.PPOConfig().environment("CartPole-v1").env_runners(num_env_runners=4).training(gamma=0.9)
        >>> config.num_env_runners, config.gamma
        (4, 0.9)

        The methods also accept RLlib's older names. A setting that is a dict is merged, and not replaced:

        >>> config = config.training(num_sgd_iter=5, model={"fcnet_hiddens": [64]})
        >>> config.num_epochs, config.model["fcnet_hiddens"], config.model["fcnet_activation"]
        (5, [64], 'tanh')
    """

    algorithm_name: ClassVar[str] = ""

    env: str | EnvCreator | None = None
    """A Gymnasium id, a name from ``register_env``, or a class or function that takes the ``env_config``."""
    env_config: Settings = field(default_factory=dict)
    """The argument of the environment's class or function. For a Gymnasium id, these are its keyword arguments."""
    observation_space: Space = None
    """The space of observations. By default, it is the environment's."""
    action_space: Space = None
    """The space of actions. By default, it is the environment's."""
    horizon: int | None = None
    """The number of steps after which an episode is truncated."""
    clip_rewards: bool | float | None = None
    """With True, training uses the signs of the rewards.

    With a number, it clips them to that magnitude. Reported returns are never clipped.
    """
    normalize_actions: bool = True
    """Whether the network gives continuous actions from -1 to 1, which are then scaled and clipped to the bounds of
    their space.
    """
    clip_actions: bool = False
    """Whether continuous actions are clipped to the bounds of their space, even without ``normalize_actions``."""
    action_mask_key: str = "action_mask"
    """The key of a Dict observation that has the action mask. An action whose mask is 0 is never taken."""
    render_env: bool = False
    """Whether runners call the environment's ``render`` at each step."""

    num_env_runners: int = 2
    """The number of actors that sample. With 0, the algorithm's own process samples."""
    num_envs_per_env_runner: int = 1
    """The number of environments in each runner. They share each forward pass."""
    rollout_fragment_length: int | Literal["auto"] = "auto"
    """The number of steps that a runner samples in each environment per call."""
    batch_mode: Literal["truncate_episodes", "complete_episodes"] = "truncate_episodes"
    """Whether a runner may return in the middle of an episode, or returns only complete episodes."""
    observation_filter: Literal["NoFilter", "MeanStdFilter"] = "NoFilter"
    """With "MeanStdFilter", observations are normalized by their running mean and standard deviation."""
    env_to_module_connector: Callable[..., object] | None = None
    """A function that returns `FlattenObservations`, `MeanStdFilter`, or a list of them."""
    explore: bool = True
    """Whether actions are drawn at random from the policy. With False, they are greedy."""
    exploration_config: Settings = field(default_factory=dict)
    """The older settings of exploration. DQN reads its schedule of ``epsilon`` from them, if they are given."""

    num_cpus_per_env_runner: float = 1
    """The CPUs that each runner reserves."""
    num_gpus_per_env_runner: float = 0
    """The GPUs that each runner reserves for its environment. The runner's network stays on the CPU."""
    custom_resources_per_env_runner: Mapping[str, float] = field(default_factory=dict)
    """The custom resources that each runner reserves."""
    num_cpus_for_main_process: float | Literal["auto"] = "auto"
    """With "auto", the learner has one thread, and in a trial it shares the runners' CPUs."""
    num_gpus: float = 0
    """A number from 0 to 1. Above 0, the learner's network is on a GPU."""
    placement_strategy: str = "PACK"
    """The strategy of a trial's placement group."""

    gamma: float = 0.99
    """The discount factor, from 0 to 1."""
    lr: Schedule = 0.001
    """The learning rate. It is a number, or a schedule such as ``[[0, 1e-3], [100_000, 1e-4]]`` over sampled steps."""
    lr_schedule: Schedule | None = None
    """The older way to give a schedule. If it is set, it replaces ``lr``."""
    adam_epsilon: float = 1e-8
    """The term that the Adam optimizer adds to its denominator."""
    grad_clip: float | None = None
    """The limit of the gradient. With None, the gradient is not clipped."""
    grad_clip_by: Literal["global_norm", "value"] = "global_norm"
    """Whether ``grad_clip`` limits the norm of the whole gradient, or each of its values."""
    train_batch_size: int = 32
    """The number of steps that one round of training learns from."""
    model: Settings = field(default_factory=lambda: copy.deepcopy(MODEL_DEFAULTS))
    """The settings of the network, which are the fields of `DefaultModelConfig`."""
    rl_module_spec: RLModuleSpec | MultiRLModuleSpec | None = None
    """Your own network, or one for each policy. By default, the built-in network is used."""
    framework_str: str = "torch"
    """The framework of custom networks. It does not affect the built-in networks."""

    policies: Collection[PolicyID] = (DEFAULT_POLICY_ID,)
    """The names of the policies, or a dict from names to PolicySpecs."""
    policy_mapping_fn: Callable[..., PolicyID] | None = None
    """A function of an agent's id and the episode, which returns the name of the agent's policy."""
    policies_to_train: Collection[PolicyID] | None = None
    """The names of the policies that learn. By default, all policies learn."""
    algorithm_config_overrides_per_module: Mapping[PolicyID, Settings] = field(default_factory=dict)
    """The settings that differ for single policies, by the name of the policy."""

    evaluation_interval: int | None = None
    """The number of iterations between evaluations. With None, only ``evaluate`` runs one."""
    evaluation_duration: int = 10
    """The length of an evaluation, in ``evaluation_duration_unit``."""
    evaluation_duration_unit: Literal["episodes", "timesteps"] = "episodes"
    """What ``evaluation_duration`` counts."""
    evaluation_num_env_runners: int = 0
    """The number of further runners that evaluate. With 0, the algorithm's own process evaluates."""
    evaluation_config: Settings | None = field(default_factory=dict)
    """The settings that differ during evaluation, such as ``{"explore": False}``."""
    in_evaluation: bool = False
    """Is True in the configuration of the runners that evaluate. The algorithm sets it."""

    min_time_s_per_iteration: float | None = None
    """An iteration continues until it has taken this many seconds."""
    min_sample_timesteps_per_iteration: int = 0
    """An iteration continues until it has sampled this many steps."""
    metrics_num_episodes_for_smoothing: int = 100
    """Metrics such as ``episode_return_mean`` cover at least this many of the latest episodes."""
    callbacks_class: type[RLlibCallback] | Sequence[type[RLlibCallback]] | None = None
    """A subclass of `RLlibCallback`, or a list of them."""
    callback_functions: Settings = field(default_factory=dict)
    """Functions by the name of their event. The method ``callbacks`` sets them."""
    log_level: str = "WARN"
    """The level of the logger "mobula.rl"."""
    seed: int | None = None
    """The seed of all random generators, which makes a run reproducible on one machine."""

    restart_failed_env_runners: bool = True
    """Whether a runner restarts after its process or its node has died."""
    ignore_env_runner_failures: bool = False
    """Whether training and evaluation continue without a runner that does not answer, until it answers again."""
    max_num_env_runner_restarts: int = 1000
    """How often each runner may restart."""
    restart_failed_sub_environments: bool = False
    """Whether an environment that raises an exception is recreated. With False, ``train`` raises the exception."""
    env_runner_health_probe_timeout_s: float = 120.0
    """How long runners may wait for their resources."""
    sample_timeout_s: float | None = 1800.0
    """How long a call of a runner may take."""

    def update_from_dict(self, config_dict: Mapping[str, Any]) -> Self:
        """Changes settings. Raises ValueError for one that this algorithm does not have."""
        settings = dict(config_dict)
        settings.update(settings.pop("multiagent", {}))
        shared = settings.pop("vf_share_layers", None)
        for name, value in self._canonical(settings).items():
            old = getattr(self, name)
            new = vars(value) if isinstance(value, DefaultModelConfig) else value
            merges = name in _MERGED and all(
                isinstance(side, dict) and "grid_search" not in side for side in (old, new)
            )
            setattr(self, name, {**old, **new} if merges else new)
        if shared is not None:
            self.model = {**self.model, "vf_share_layers": shared}
        return self

    def training(self, **settings: object) -> Self:
        """Changes settings.

        RLlib's other sections, such as ``env_runners`` and ``evaluation``, are aliases of this method.
        """
        return self.update_from_dict(settings)

    env_runners = rollouts = learners = resources = rl_module = multi_agent = evaluation = exploration = training
    reporting = debugging = fault_tolerance = api_stack = experimental = checkpointing = offline_data = training

    def environment(self, env: str | EnvCreator | None = None, **settings: object) -> Self:
        """Sets the environment.

        It is a Gymnasium id, a registered name, or a class or function that takes the ``env_config``.
        """
        return self.training(env=self.env if env is None else env, **settings)

    def framework(self, framework: str = "torch", **settings: object) -> Self:
        """Sets ``framework_str``."""
        return self.training(framework=framework, **settings)

    def callbacks(
        self,
        callbacks_class: type[RLlibCallback] | Sequence[type[RLlibCallback]] | None = None,
        **hooks: Callable[..., object],
    ) -> Self:
        """Sets callback classes, and functions for single events, such as ``on_episode_end=f``."""
        return self.training(callbacks_class=callbacks_class or self.callbacks_class, callback_functions=hooks)

    def build_algo(self, env: str | EnvCreator | None = None) -> Algorithm:
        """Returns the algorithm, which has a copy of these settings."""
        return self.algo_class(self, env)

    build = build_algo

    @property
    def algo_class(self) -> type[Algorithm]:
        """The algorithm that these settings are for."""
        return algorithm_class(self.algorithm_name)

    @classmethod
    def from_dict(cls, config_dict: Mapping[str, object]) -> Self:
        """Returns the defaults with these changes."""
        return cls().update_from_dict(config_dict)

    @classmethod
    def overrides(cls, **settings: object) -> Settings:
        """Returns settings as a dict, for ``evaluation_config`` or for one policy."""
        return settings

    def to_dict(self) -> Settings:
        """Returns all settings."""
        return {_DICT_NAMES.get(name, name): _copy_dicts(value) for name, value in vars(self).items()}

    def copy(self, copy_frozen: bool | None = None) -> Self:
        """Returns an independent copy. Configurations are never frozen."""
        other = copy.copy(self)
        vars(other).update(_copy_dicts(vars(self)))
        return other

    def validate(self) -> None:
        """Raises ValueError for an invalid value, and converts counts that were given as floats to ints."""
        self._check_counts(
            0,
            "num_env_runners",
            "evaluation_num_env_runners",
            "min_sample_timesteps_per_iteration",
            "max_num_env_runner_restarts",
        )
        self._check_counts(
            1,
            "num_envs_per_env_runner",
            "train_batch_size",
            "evaluation_duration",
            "metrics_num_episodes_for_smoothing",
        )
        self._check_counts(0, *(name for name in ("horizon", "evaluation_interval", "seed") if self[name] is not None))
        if self.rollout_fragment_length != "auto":
            self._check_counts(1, "rollout_fragment_length")
        for name in (
            "grad_clip",
            "clip_rewards",
            "min_time_s_per_iteration",
            "sample_timeout_s",
            "num_cpus_per_env_runner",
        ):
            number(name, self[name] or 0)
        if self.sample_timeout_s == 0:
            raise ValueError("sample_timeout_s must be above 0, or None for no limit")
        number("gamma", self.gamma, most=1)
        if number("num_gpus", self.num_gpus) > 1:
            raise unsupported(f"num_gpus={self.num_gpus}", "num_gpus must be a number from 0 to 1")
        check_schedule("lr", self.lr_schedule or self.lr)
        check_choice("batch_mode", self.batch_mode, "truncate_episodes", "complete_episodes")
        check_choice("observation_filter", self.observation_filter, "NoFilter", "MeanStdFilter")
        check_choice("grad_clip_by", self.grad_clip_by, "global_norm", "value")
        check_choice("evaluation_duration_unit", self.evaluation_duration_unit, "episodes", "timesteps")
        check_choice("framework", self.framework_str, "torch", "tf", "tf2", "tfe")
        check_choice("ignore_env_runner_failures", self.ignore_env_runner_failures, False, True)
        self._check_exploration()
        if len(self.policies) != 1 and self.policy_mapping_fn is None:
            raise ValueError(f"with {len(self.policies)} policies a policy_mapping_fn must say which one an agent uses")
        if callable(self.policies_to_train):
            raise unsupported("a function as policies_to_train", "list the names of the policies")
        if not set(self.policies_to_train or ()) <= set(self.policies):
            raise ValueError(
                f"policies_to_train must list some of {sorted(self.policies)}, not {self.policies_to_train!r}"
            )

    def _check_exploration(self) -> None:
        check_choice("exploration_config", self.exploration_config, {}, {"type": "StochasticSampling"})

    def _check_counts(self, least: int, *names: str) -> None:
        for name in names:
            self[name] = whole(name, self[name], least)

    def _canonical(self, settings: Mapping[str, object]) -> Settings:
        return canonical(type(self).__name__, settings, self.__dataclass_fields__, aliases=ALIASES, fixed=FIXED)

    def _implied(self) -> Settings:
        """Returns the settings that are not attributes.

        They are the unset entries of FIXED, and settings that are nested in another setting.
        """
        shared = self.model.get("vf_share_layers") if isinstance(self.model, dict) else None  # it may be a search space
        return {name: values[0] for name, values in FIXED.items()} | {"vf_share_layers": shared}

    def get(self, name: str, default: object = None) -> Any:
        """Returns a setting by any of its names."""
        return self[name] if name in self else default

    def keys(self) -> KeysView[str]:
        """Returns the names of all settings."""
        return self.to_dict().keys()

    def items(self) -> ItemsView[str, object]:
        """Returns all settings with their names."""
        return self.to_dict().items()

    def __contains__(self, name: str) -> bool:
        name = ALIASES.get(name, name)
        return name in vars(self) or name in self._implied()

    def __getitem__(self, name: str) -> Any:
        name = ALIASES.get(name, name)
        return vars(self)[name] if name in vars(self) else self._implied()[name]

    def __setitem__(self, name: str, value: object) -> None:
        self.update_from_dict({name: value})

    if not TYPE_CHECKING:  # to type checkers these would make every name an attribute

        def __getattr__(self, name):
            # While an instance is copied or unpickled it has no attributes yet.
            return self[name] if "model" in vars(self) and name in self else attribute_or_advice(self, name)

        def __setattr__(self, name, value):
            vars(self).update(self._canonical({name: value}))


def _copy_dicts(value: Any) -> Any:
    """Copies nested dicts but not their other values, which may be large data for an environment."""
    return {key: _copy_dicts(inner) for key, inner in value.items()} if type(value) is dict else value
