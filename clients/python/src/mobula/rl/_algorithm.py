"""What all algorithms do alike: set up, iterate, evaluate, act, save and restore."""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, ClassVar

import numpy as np

from mobula.air import PlacementGroupFactory
from mobula.air._storage import StrPath
from mobula.rl import _files
from mobula.rl._callbacks import Hooks
from mobula.rl._config import AlgorithmConfig
from mobula.rl._learner import Learner, limited_threads
from mobula.rl._metrics import MetricsLogger, Report, Tally, means
from mobula.rl._models.blueprint import Blueprint
from mobula.rl._models.module import RLModule
from mobula.rl._models.policy import Policy
from mobula.rl._policies import blueprint_of, config_of
from mobula.rl._registry import algorithm_class
from mobula.rl._rollouts.actor import seed_globals
from mobula.rl._rollouts.envs import creator_of
from mobula.rl._rollouts.group import EnvRunnerGroup, check_room, runner_resources
from mobula.rl._rollouts.runner import EnvRunner, Rollout, make_envs
from mobula.rl._rollouts.trajectory import Trajectory
from mobula.rl._settings import whole
from mobula.rl._types import DEFAULT_POLICY_ID, Action, Array, EnvCreator, MultiAgentDict, Observation, PolicyID, ResultDict, Settings, State
from mobula.tune._trainable import Trainable


class Algorithm(Trainable):
    """Policies that learn in an environment. ``train`` does an iteration; Tune runs an algorithm as it does any Trainable."""

    config_class: ClassVar[type[AlgorithmConfig]] = AlgorithmConfig
    learner_class: ClassVar[type[Learner[Any]]] = Learner

    def __init__(self, config: AlgorithmConfig | Settings | None = None, env: str | EnvCreator | None = None) -> None:
        super().__init__({**dict(config or {}), **({} if env is None else {"env": env})})

    @classmethod
    def get_default_config(cls) -> AlgorithmConfig:
        """Returns the default settings."""
        return cls.config_class()

    @classmethod
    def default_resource_request(cls, config: AlgorithmConfig | Settings) -> PlacementGroupFactory:
        """Returns a bundle for the learner and one for each runner."""
        own = cls.get_default_config().update_from_dict(dict(config))
        groups = own, _for_evaluation(own)  # not validated: a bad value fails its own trial, and not the search
        runners = [runner_resources(group) for group in groups for _ in range(whole("num_env_runners", group.num_env_runners, 0))]
        cpus = own.num_cpus_for_main_process
        if cpus == "auto":
            cpus = 0 if own.num_env_runners * own.num_cpus_per_env_runner else 1
        return PlacementGroupFactory([{"CPU": cpus, "GPU": own.num_gpus}, *runners], own.placement_strategy)

    def setup(self, config: Settings) -> None:
        """Checks the settings, and makes an environment and the policies."""
        own = self.config = self.get_default_config().update_from_dict(config)
        own.validate()
        logging.getLogger("mobula.rl").setLevel(own.log_level)
        self._rng = np.random.default_rng(own.seed)
        if own.seed is not None:
            seed_globals(self._rng)
        self._hooks = Hooks(own.callbacks_class, own.callback_functions)
        self._tally = Tally(own.metrics_num_episodes_for_smoothing)
        self.metrics = MetricsLogger()
        self.env_creator = creator_of(own.env)
        envs = None if own.env is None else make_envs(own, self.env_creator, 0, 1 if own.num_env_runners else own.num_envs_per_env_runner)
        configs = {name: config_of(name, own, envs) for name in sorted(own.policies)}
        self._policies = {name: Policy(self._blueprint(configs[name]), self._rng, on_gpu=own.num_gpus > 0) for name in configs}
        trained = configs if own.policies_to_train is None else sorted(own.policies_to_train)
        self._learners: dict[PolicyID, Any] = {name: self.learner_class(self._policies[name], configs[name]) for name in trained}
        self.env_runner_group = self.workers = EnvRunnerGroup(own, self.env_creator, self._policies, self._rng, envs)
        evaluation = _for_evaluation(own)
        evaluation.validate()
        self.eval_env_runner_group = EnvRunnerGroup(evaluation, creator_of(evaluation.env), self._policies, self._rng)
        self._announce("on_algorithm_init")

    def _blueprint(self, config: Any) -> Blueprint:
        """Returns what a policy is made from, given its own settings."""
        return blueprint_of(config, "actor_critic")

    def training_step(self) -> None:
        """Plays and learns once. An iteration repeats it until it has its minimum of steps and of seconds."""
        raise NotImplementedError(f"{type(self).__name__} must define training_step()")

    def _sample(self, steps: int, overlap: int = 0) -> list[Trajectory]:
        """Has all runners take so many steps in each environment, and counts them."""
        group = self.env_runner_group
        rollouts = group.each(_sample, [(steps, overlap)] * group.size)
        for rollout in rollouts:
            self._tally.add(rollout.report)
        return [trajectory for rollout in rollouts for trajectory in rollout.trajectories]

    def step(self) -> ResultDict:
        """Does an iteration. Programs call ``train``."""
        config: AlgorithmConfig = self.config
        if config.evaluation_interval and config.evaluation_num_env_runners and not self.iteration:
            check_room([config, self.eval_env_runner_group.config])
        steps = self._tally.steps + max(1, config.min_sample_timesteps_per_iteration)
        until = time.monotonic() + (config.min_time_s_per_iteration or 0)
        with limited_threads(1 if config.num_cpus_for_main_process == "auto" else max(1, int(config.num_cpus_for_main_process))):
            while self._tally.steps < steps or time.monotonic() < until:
                self.training_step()
        result = self._tally.result()
        figures = result["learners"] = {name: means(learner.figures) for name, learner in self._learners.items()}
        for learner in self._learners.values():
            learner.figures.clear()
        result["info"] = {"learner": {name: {"learner_stats": dict(own)} for name, own in figures.items()}, "num_steps_sampled": self._tally.steps}
        if config.evaluation_interval and (self.iteration + 1) % config.evaluation_interval == 0:
            result["evaluation"] = self._evaluate()
        return result

    def train(self) -> ResultDict:
        """Does an iteration, and returns its metrics."""
        result = super().train()
        result["config"] = self.config.to_dict()
        self._announce("on_train_result", result=result)
        self.metrics.reduce(result)
        return result

    def evaluate(self) -> ResultDict:
        """Plays for ``evaluation_duration`` without learning, and returns the metrics. Older programs find them below "evaluation" too."""
        result = self._evaluate()
        return {**result, "evaluation": result}

    def _evaluate(self) -> ResultDict:
        self._announce("on_evaluate_start")
        group, tally = self.eval_env_runner_group, Tally(window=0)
        for report in group.each(_evaluate, [len(range(i, group.config.evaluation_duration, group.size)) for i in range(group.size)]):
            tally.add(report)
        result = tally.result()
        self._announce("on_evaluate_end", evaluation_metrics=result)
        return result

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
        """Returns the action for an observation, or with ``full_fetch`` all that the policy returns. No network reads the previous step."""
        result = self.get_policy(policy_id).compute_single_action(observation, explore=explore)
        return result if full_fetch else result[0]

    compute_action = compute_single_action

    def compute_actions(self, observations: MultiAgentDict, *, policy_id: PolicyID | None = None, explore: bool | None = None) -> MultiAgentDict:
        """Returns an action for each observation of a dict."""
        actions, _, _ = self.get_policy(policy_id).compute_actions(list(observations.values()), explore=explore)
        return dict(zip(observations, actions, strict=True))

    def get_policy(self, policy_id: PolicyID | None = None) -> Policy:
        """Returns a policy; the only one needs no name. Raises KeyError if there is none of that name."""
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
        """Returns all that is needed to go on, but for the episodes under way."""
        return {
            "algorithm": self.config.algorithm_name,
            "config": self.config.to_dict(),
            "policies": {name: policy.get_state() for name, policy in self._policies.items()},
            "learners": {name: learner.get_state() for name, learner in self._learners.items()},
            "counts": {"steps": self._tally.steps, "agent_steps": self._tally.agent_steps, "episodes": self._tally.episodes},
            "rng": self._rng.bit_generator.state,
        }

    def set_state(self, state: State) -> None:
        """Goes on from a state. The settings stay those of this algorithm, so that a training can go on with others."""
        if state["algorithm"] != self.config.algorithm_name:
            raise ValueError(f"{self.config.algorithm_name} cannot go on from a checkpoint of {state['algorithm']}")
        for name, own in state["policies"].items():
            self.get_policy(name).set_state(own)
        for name in self._learners.keys() & state["learners"].keys():
            self._learners[name].set_state(state["learners"][name])
        self._tally = Tally(self.config.metrics_num_episodes_for_smoothing, **state["counts"])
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
        """Writes a checkpoint, and returns its directory."""
        return os.fspath(self.save(path))

    def restore_from_path(self, path: StrPath) -> None:
        """Goes on from a checkpoint."""
        self.restore(path)

    @classmethod
    def from_checkpoint(cls, path: StrPath) -> Algorithm:
        """Returns the algorithm of a checkpoint, with the settings that it had."""
        state = _files.read(path, _files.ALGORITHM)
        kind = cls if cls.config_class.algorithm_name == state["algorithm"] else algorithm_class(state["algorithm"])
        algorithm = kind(state["config"])
        algorithm.restore(path)
        return algorithm

    def cleanup(self) -> None:
        """Ends the runners. The policies can still be used. Programs call ``stop``."""
        try:
            self.env_runner_group.stop()
        finally:
            self.eval_env_runner_group.stop()

    def _announce(self, event: str, **details: object) -> None:
        self._hooks.call(event, algorithm=self, trainer=self, metrics_logger=self.metrics, **details)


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
