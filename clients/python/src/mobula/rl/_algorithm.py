"""The base class of the algorithms, with their setup, training loop, evaluation and checkpoints."""

from __future__ import annotations

import contextlib
import copy
import logging
import time
from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar

import numpy as np

from mobula._library_api.ray_options import unsupported
from mobula._library_api.signatures import read_signature
from mobula.air import Checkpoint, PlacementGroupFactory
from mobula.air._storage import StrPath
from mobula.rl import _files, _scopes
from mobula.rl._callbacks import Hooks
from mobula.rl._config import AlgorithmConfig
from mobula.rl._learner import Learner, limited_threads
from mobula.rl._metrics import MetricsAggregator, MetricsLogger, Report, means
from mobula.rl._models.blueprint import Blueprint
from mobula.rl._models.module import RLModule
from mobula.rl._models.policy import Policy
from mobula.rl._policies import blueprint_of, check_overrides, config_of, with_overrides
from mobula.rl._registry import ALGORITHMS, algorithm_class
from mobula.rl._rollouts.envs import creator_of
from mobula.rl._rollouts.generators import get_globals, seed_globals, set_globals
from mobula.rl._rollouts.group import EnvRunnerGroup, check_room, runner_resources
from mobula.rl._rollouts.runner import EnvRunner, Rollout, make_envs
from mobula.rl._rollouts.trajectory import Trajectory
from mobula.rl._settings import attribute_or_advice, refuse_hooks, whole
from mobula.rl._types import (
    DEFAULT_POLICY_ID,
    Action,
    Array,
    EnvCreator,
    MultiAgentDict,
    Observation,
    PolicyID,
    ResultDict,
    Settings,
    State,
)
from mobula.tune._trainable import Trainable

# Methods that RLlib calls on subclasses, and Mobula does not.
_UNCALLED = (
    "get_default_policy_class",
    "execution_plan",
    "validate_config",
    "validate_env",
    "before_init",
    "after_init",
    "_init",
)
_UNCALLED_OF_CONFIG = (
    "get_default_learner_class", "get_default_rl_module_spec", "get_rl_module_spec", "get_multi_rl_module_spec",
    "get_rollout_fragment_length", "build_env_to_module_connector", "build_module_to_env_connector",
    "build_learner_connector", "build_learner", "build_learner_group",
)  # fmt: skip


class Algorithm(Trainable):
    """Trains policies in an environment. The ``build_algo`` of a configuration creates it.

    ``train`` runs one iteration. Tune can run an algorithm like any other Trainable.

    Args:
        config: a configuration, or a dict of settings. By default, all settings have their defaults.
        env: the environment. By default, it is that of the configuration.

    Examples:
        >>> from mobula import rl
        >>> config = rl.PPOConfig(env="CartPole-v1", num_env_runners=0, train_batch_size=128, num_epochs=1)
        >>> algorithm = config.build_algo()
        >>> algorithm.train()["training_iteration"]
        1
        >>> _ = algorithm.save("cartpole")
        >>> algorithm.stop()
        >>> restored = rl.Algorithm.from_checkpoint("cartpole")
        >>> restored.train()["training_iteration"]
        2
        >>> restored.compute_single_action([0.0, 0.0, 0.1, 0.0], explore=False) in (0, 1)
        True
    """

    config_class: ClassVar[type[AlgorithmConfig]] = AlgorithmConfig
    learner_class: ClassVar[type[Learner[Any]]] = Learner
    _per_policy: ClassVar[frozenset[str]] = _scopes.LEARNING | _scopes.POLICY | _scopes.REPLAY | _scopes.UNREAD
    """The settings that may differ between policies."""
    _given_config: AlgorithmConfig | None = None

    def __init__(
        self, config: AlgorithmConfig | Settings | None = None, env: str | EnvCreator | None = None, **others: object
    ) -> None:
        if others:
            raise unsupported(f"the argument {min(others)} of {type(self).__name__}", error=TypeError)
        if isinstance(config, AlgorithmConfig):
            self._given_config = config.copy()
        super().__init__({**dict(config or {}), **({} if env is None else {"env": env})})

    if not TYPE_CHECKING:
        __getattr__ = attribute_or_advice

    @classmethod
    def get_default_config(cls) -> AlgorithmConfig:
        """Returns the default settings."""
        return cls.config_class()

    @classmethod
    def default_resource_request(cls, config: AlgorithmConfig | Settings) -> PlacementGroupFactory:
        """Returns a bundle for the learner and one for each runner."""
        own = cls.get_default_config().update_from_dict(dict(config))
        groups = own, _for_evaluation(own)  # not validated: a bad value fails its own trial, and not the search
        runners = [
            runner_resources(group)
            for group in groups
            for _ in range(whole("num_env_runners", group.num_env_runners, 0))
        ]
        cpus = own.num_cpus_for_main_process
        if cpus == "auto":
            cpus = 0 if own.num_env_runners * own.num_cpus_per_env_runner else 1
        return PlacementGroupFactory([{"CPU": cpus, "GPU": own.num_gpus}, *runners], own.placement_strategy)

    def setup(self, config: Settings) -> None:
        """Validates the settings, and creates an environment and the policies."""
        own = self.get_default_config()
        if self._given_config is not None and type(own) in type(self._given_config).__mro__[1:]:
            own = self._given_config.copy()  # of the user's subclass, with its own settings and methods
        self.config = own = _scopes.detached(own.update_from_dict(config))
        refuse_hooks(type(self), _UNCALLED)
        refuse_hooks(type(own), _UNCALLED_OF_CONFIG)
        own.validate()
        logging.getLogger("mobula.rl").setLevel(own.log_level)
        self._rng = np.random.default_rng(own.seed)
        if own.seed is not None:
            seed_globals(self._rng)
        self._hooks = Hooks(own.callbacks_class, own.callback_functions)
        self._aggregator = MetricsAggregator(own.metrics_num_episodes_for_smoothing)
        self.metrics = MetricsLogger()
        self.env_creator = creator_of(own.env)
        envs = (
            None
            if own.env is None
            else make_envs(own, self.env_creator, 0, 1 if own.num_env_runners else own.num_envs_per_env_runner)
        )
        configs = {name: config_of(name, own, envs) for name in sorted(own.policies)}
        self._policies = {
            name: Policy(self._blueprint(configs[name]), self._rng, on_gpu=own.num_gpus > 0) for name in configs
        }
        trained = configs if own.policies_to_train is None else sorted(own.policies_to_train)
        self._learners: dict[PolicyID, Any] = {
            name: self.learner_class(self._policies[name], configs[name]) for name in trained
        }
        self.env_runner_group = self.workers = EnvRunnerGroup(own, self.env_creator, self._policies, self._rng, envs)
        evaluation = _for_evaluation(own)
        evaluation.validate()
        rng = self._rng if evaluation.seed == own.seed else np.random.default_rng(evaluation.seed)
        self.eval_env_runner_group = EnvRunnerGroup(evaluation, creator_of(evaluation.env), self._policies, rng)
        self._evaluation_logger = MetricsLogger()
        self._latest_evaluation: ResultDict | None = None
        self._tracker = _scopes.ChangeTracker(own)
        self._checked = False
        self._announce("on_algorithm_init")

    def _blueprint(self, config: Any) -> Blueprint:
        """Returns the blueprint of a policy with the given settings."""
        return blueprint_of(config, "actor_critic")

    def _check_training(self) -> None:
        """Raises ValueError for settings that training would ignore.

        They are not checked earlier, so that every checkpoint still opens.
        """
        check_overrides(self.config, self._per_policy | _scopes.added_by_user(self.config))
        for learner in self._learners.values():
            if learner.policy.blueprint.model_class is not None:
                from mobula.rl._models.torch_network import check_trainable

                check_trainable(learner.policy.model)

    def _apply_changes(self) -> None:
        """Applies the program's changes to ``config``. Raises ValueError for a change that cannot take effect."""
        changes = self._tracker.take(self.config)
        evaluation = _for_evaluation(self.config) if changes else self.config
        self.env_runner_group.reconfigure(changes)
        self.eval_env_runner_group.reconfigure({setting: evaluation[setting] for setting in changes})
        if not changes:
            return
        for name, learner in self._learners.items():
            own = with_overrides(name, self.config)
            learner.reconfigure({setting: own[setting] for setting in changes}, self._aggregator.steps)
        for policy in self._policies.values():
            policy.blueprint = replace(policy.blueprint, explore=self.config.explore)

    def training_step(self) -> None:
        """Samples and updates the policies once.

        An iteration repeats this until it reaches its minimum steps and seconds.
        """
        raise NotImplementedError(f"{type(self).__name__} must define training_step()")

    def _sample(self, steps: int, overlap: int = 0) -> list[Trajectory]:
        """Samples the given number of steps in each environment of each runner, and counts them."""
        group = self.env_runner_group
        rollouts = group.each(_sample, [(steps, overlap)] * group.size)
        for rollout in rollouts:
            self._aggregator.add(rollout.report)
        return [trajectory for rollout in rollouts for trajectory in rollout.trajectories]

    def step(self) -> ResultDict:
        """Runs one iteration. Programs call ``train`` instead."""
        config: AlgorithmConfig = self.config
        self._apply_changes()
        if not self._checked:
            self._check_training()
            self._checked = True
        if config.evaluation_interval and config.evaluation_num_env_runners and not self.iteration:
            check_room([config, self.eval_env_runner_group.config])
        steps = self._aggregator.steps + max(1, config.min_sample_timesteps_per_iteration)
        until = time.monotonic() + (config.min_time_s_per_iteration or 0)
        with limited_threads(
            1 if config.num_cpus_for_main_process == "auto" else max(1, int(config.num_cpus_for_main_process))
        ):
            while self._aggregator.steps < steps or time.monotonic() < until:
                self.training_step()
        result = self._aggregator.result()
        figures = result["learners"] = {name: means(learner.figures) for name, learner in self._learners.items()}
        for learner in self._learners.values():
            learner.figures.clear()
        result["info"] = {
            "learner": {name: {"learner_stats": dict(own)} for name, own in figures.items()},
            "num_steps_sampled": self._aggregator.steps,
        }
        if config.ignore_env_runner_failures:
            result["num_env_runners_left_out"] = self.env_runner_group.take_left_out()
        if config.evaluation_interval and (self.iteration + 1) % config.evaluation_interval == 0:
            self._latest_evaluation = {key: value for key, value in self.evaluate().items() if key != "evaluation"}
        if config.evaluation_interval and self._latest_evaluation is not None:
            result["evaluation"] = copy.deepcopy(self._latest_evaluation)
        return result

    def train(self) -> ResultDict:
        """Runs one iteration, and returns its metrics.

        The result has these keys, among others. A slash separates the keys of nested dicts.

        * ``env_runners/episode_return_mean``, or the older ``episode_reward_mean``, is the mean return of the recent
          episodes.
        * ``num_env_steps_sampled_lifetime``, or the older ``timesteps_total``, counts the steps sampled so far.
        * ``learners``, or the older ``info/learner``, has the losses of each policy.
        * ``env_runners/module_episode_returns_mean`` has, for each policy, the return of all its agents together.
        * ``policy_reward_mean`` has, for each policy, the return of one of its agents.
        * ``num_env_runners_left_out`` counts the runners that did not answer. It exists only with
          ``ignore_env_runner_failures``.

        Changes to ``config`` take effect first, except in a policy that overrides the setting. You can change the
        settings of the optimizer and the loss, batch sizes,
        ``epsilon``, ``policy_mapping_fn``, ``explore``, ``horizon``, ``clip_rewards``, ``rollout_fragment_length``,
        ``batch_mode``, the interval and duration of evaluation, and the settings that your own subclass of the
        configuration has added. A change that cannot take effect raises ValueError.
        """
        result = super().train()
        result["config"] = self.config.to_dict()
        self._announce("on_train_result", result=result)
        self.metrics.reduce(result)
        return result

    def evaluate(self) -> ResultDict:
        """Runs episodes for ``evaluation_duration`` without training, and returns the metrics.

        For older programs, they are also under "evaluation".
        """
        self._announce("on_evaluate_start")
        self._apply_changes()
        group = self.eval_env_runner_group
        aggregator = MetricsAggregator(window=0, logged=self._evaluation_logger)
        differing = _scopes.differing(self.config, _for_evaluation(self.config))
        if ignored := [name for name in differing if name in _scopes.POLICY or name == "epsilon"]:
            raise unsupported(
                f"{' and '.join(ignored)} in evaluation_config", "evaluation uses the same policies as training"
            )
        runners = group.present
        shares = [len(range(i, group.config.evaluation_duration, runners)) for i in range(runners)]
        for report in group.spread(_evaluate, shares):
            aggregator.add(report)
        result = aggregator.result()
        if group.config.ignore_env_runner_failures:
            result["num_env_runners_left_out"] = group.take_left_out()
        self._announce("on_evaluate_end", evaluation_metrics=result)
        return {**result, "evaluation": result}

    def compute_single_action(
        self,
        observation: Observation,
        *,
        policy_id: PolicyID | None = None,
        explore: bool | None = None,
        full_fetch: bool = False,
        prev_action: Action = None,
        prev_reward: float | None = None,
    ) -> Action:
        """Returns the action for an observation.

        Args:
            observation: an observation, as the environment gives it.
            policy_id: the name of the policy. It is optional if there is only one.
            explore: whether the action is drawn at random from the policy, or is greedy. The default is the setting
                ``explore``.
            full_fetch: with True, the result is a tuple of the action, an empty recurrent state, and details such as
                "action_dist_inputs". The default is False.
            prev_action: has no effect, because no network is recurrent.
            prev_reward: has no effect, for the same reason.
        """
        result = self.get_policy(policy_id).compute_single_action(
            observation, explore=self.config.explore if explore is None else explore
        )
        return result if full_fetch else result[0]

    compute_action = compute_single_action

    def compute_actions(
        self, observations: MultiAgentDict, *, policy_id: PolicyID | None = None, explore: bool | None = None
    ) -> MultiAgentDict:
        """Returns an action for each observation of a dict."""
        explore = self.config.explore if explore is None else explore
        actions, _, _ = self.get_policy(policy_id).compute_actions(list(observations.values()), explore=explore)
        return dict(zip(observations, actions, strict=True))

    def get_policy(self, policy_id: PolicyID | None = None) -> Policy:
        """Returns a policy. If there is only one, the name is optional. Raises KeyError for an unknown name."""
        if policy_id is None:
            policy_id = next(iter(self._policies)) if len(self._policies) == 1 else DEFAULT_POLICY_ID
        if policy_id not in self._policies:
            raise KeyError(f"there is no policy {policy_id!r}: name one of {list(self._policies)}")
        return self._policies[policy_id]

    def get_module(self, module_id: PolicyID | None = None) -> RLModule:
        """Returns a policy as a module."""
        return RLModule(self.get_policy(module_id))

    @property
    def env_runner(self) -> EnvRunner:
        """The runner in this process."""
        return self.env_runner_group.local_env_runner

    def get_weights(self, policies: Collection[PolicyID] | None = None) -> dict[PolicyID, dict[str, Array]]:
        """Returns copies of the weights of some policies, or of all."""
        names = [policies] if isinstance(policies, str) else policies or self._policies
        return {name: self.get_policy(name).get_weights() for name in names}

    def set_weights(self, weights: Mapping[PolicyID, Mapping[str, Array]]) -> None:
        """Replaces the weights of some policies."""
        for name, own in weights.items():
            self.get_policy(name).set_weights(own)

    def get_state(self) -> State:
        """Returns the state that is needed to resume training. It does not include unfinished episodes."""
        # A refused change must not prevent the checkpoint, which stores the previous settings.
        with contextlib.suppress(ValueError):
            self._apply_changes()
        usual = algorithm_class(self.config.algorithm_name) if self.config.algorithm_name in ALGORITHMS else Algorithm
        classes = {"algorithm": type(self), "config": type(self.config)}
        return {
            "algorithm": self.config.algorithm_name,
            "classes": {
                role: _files.describe_class(cls)
                for role, cls in classes.items()
                if cls not in (usual, usual.config_class)
            },
            "config": self._tracker.accepted.to_dict(),
            "policies": {name: policy.get_state() for name, policy in self._policies.items()},
            "learners": {name: learner.get_state() for name, learner in self._learners.items()},
            "counts": {
                "steps": self._aggregator.steps,
                "agent_steps": self._aggregator.agent_steps,
                "episodes": self._aggregator.episodes,
            },
            "metrics": {
                "training": self._aggregator.get_state(),
                "callbacks": self.metrics.get_state(),
                "evaluation": self._evaluation_logger.get_state(),
                "latest_evaluation": copy.deepcopy(self._latest_evaluation),
            },
            "rng": self._rng.bit_generator.state,
            "generators": None if self.config.seed is None else self._get_generators(),
        }

    def _get_generators(self) -> State:
        training = self.env_runner_group.get_generators()
        evaluation = self.eval_env_runner_group.get_generators()
        return {"globals": get_globals(), "training": training, "evaluation": evaluation}

    def set_state(self, state: State) -> None:
        """Restores a state. This algorithm keeps its own settings, so training can resume with different settings."""
        if state["algorithm"] != self.config.algorithm_name:
            raise ValueError(f"{self.config.algorithm_name} cannot resume from a checkpoint of {state['algorithm']}")
        for name, own in state["policies"].items():
            self.get_policy(name).set_state(own)
        for name in self._learners.keys() & state["learners"].keys():
            self._learners[name].set_state(state["learners"][name])
        self._aggregator = MetricsAggregator(self.config.metrics_num_episodes_for_smoothing, **state["counts"])
        if metrics := state.get("metrics"):
            self._aggregator.set_state(metrics["training"])
            self.metrics.set_state(metrics["callbacks"])
            self._evaluation_logger.set_state(metrics["evaluation"])
            self._latest_evaluation = copy.deepcopy(metrics["latest_evaluation"])
        if self.config.seed is not None and (generators := state.get("generators")):
            set_globals(generators["globals"])
            self.env_runner_group.set_generators(generators["training"])
            self.eval_env_runner_group.set_generators(generators["evaluation"])
        self._rng.bit_generator.state = state["rng"]
        self.env_runner_group.abandon()

    def save_checkpoint(self, checkpoint_dir: str) -> None:
        """Writes the state, and each policy by itself. Programs call ``save``."""
        for folder in _files.POLICY_FOLDERS:
            for name, policy in self._policies.items():
                policy.export_checkpoint(Path(checkpoint_dir, folder, str(name)))
        _files.write(checkpoint_dir, _files.ALGORITHM, self.get_state())

    def load_checkpoint(self, checkpoint: str) -> None:
        """Reads the state. Programs call ``restore``."""
        self.set_state(_files.read(checkpoint, _files.ALGORITHM))
        self._announce("on_checkpoint_loaded")

    def save_to_path(self, path: StrPath | None = None) -> str:
        """Writes a checkpoint, and returns its directory, or the URI that was given."""
        checkpoint = self.save(path).checkpoint
        return path if isinstance(path, str) and checkpoint.location.remote else checkpoint.path

    def restore_from_path(self, path: StrPath) -> None:
        """Restores the state from a checkpoint."""
        self.restore(path)

    @classmethod
    def from_checkpoint(cls, path: StrPath) -> Algorithm:
        """Returns the algorithm of a checkpoint, with the class and the settings that it had."""
        with Checkpoint(path).as_directory() as directory:
            state = _files.read(directory, _files.ALGORITHM)
            algorithm = _class_to_restore(cls, state)(_config_to_restore(state))
            algorithm.restore(directory)
        return algorithm

    def cleanup(self) -> None:
        """Stops the runners. The policies can still be used. Programs call ``stop``."""
        try:
            self.env_runner_group.stop()
        finally:
            self.eval_env_runner_group.stop()

    def _announce(self, event: str, **details: object) -> None:
        self._hooks.call(event, algorithm=self, trainer=self, metrics_logger=self.metrics, **details)


def _config_to_restore(state: State) -> AlgorithmConfig | Settings:
    """Returns the settings of a state, in the user's class if they had one.

    That class's constructor is not called, since it may need arguments.
    """
    settings: Settings = state["config"]
    if "config" not in state.get("classes", {}):
        return settings
    config = object.__new__(_files.find_class(state["classes"]["config"], AlgorithmConfig))
    vars(config).update(vars(AlgorithmConfig()) | config._canonical(settings))
    return config


def _class_to_restore(asked: type[Algorithm], state: State) -> type[Algorithm]:
    """Returns the class that wrote a state.

    If the program asked a subclass of its own, the result is at least that subclass.
    """
    described = state.get("classes", {}).get("algorithm")
    if asked.__module__.startswith("mobula.") or asked.get_default_config().algorithm_name != state["algorithm"]:
        stored = _files.find_class(described, Algorithm) if described else algorithm_class(state["algorithm"])
        try:
            read_signature(stored).bind({})
        except TypeError:
            message = (
                "the constructor of %s needs more than a config, so the checkpoint is opened as %s; "
                "to keep the class, build one and restore()"
            )
            logging.getLogger("mobula.rl").warning(message, stored.__name__, state["algorithm"])
            return algorithm_class(state["algorithm"])
        return stored
    with contextlib.suppress(ImportError):
        if described and issubclass(stored := _files.find_class(described, Algorithm), asked):
            return stored
    return asked


def _for_evaluation(config: AlgorithmConfig) -> AlgorithmConfig:
    own = config.copy().update_from_dict(config.evaluation_config or {})
    return own.training(num_env_runners=config.evaluation_num_env_runners, in_evaluation=True)


def _sample(runner: EnvRunner, steps_and_overlap: tuple[int, int]) -> Rollout:
    return runner.sample(*steps_and_overlap)


def _evaluate(runner: EnvRunner, duration: int) -> Report:
    if runner.config.evaluation_duration_unit == "episodes":
        return runner.play(duration).report
    runner.forget()
    return runner.sample(-(-duration // len(runner.env.envs))).report
