"""Evolution Strategies (Salimans et al., 2017).

It evaluates random perturbations of the weights and moves towards the best.

A perturbation is a slice of a noise table that each node keeps in shared memory, so its offset identifies it. An
iteration passes through a tree of runners twice. The first pass sends offsets and collects returns. The second pass
sends ranks and collects the weighted sum of the perturbations.

The algorithm draws all offsets and seeds, so the number of runners changes the result only by rounding.
"""

from __future__ import annotations

import functools
import math
from dataclasses import dataclass, field
from typing import ClassVar, Literal, NamedTuple

import numpy as np

import mobula
from mobula._library_api.ray_options import unsupported
from mobula.rl._algorithm import Algorithm
from mobula.rl._config import AlgorithmConfig
from mobula.rl._learner import Learner
from mobula.rl._metrics import Report
from mobula.rl._models.blueprint import Blueprint
from mobula.rl._models.observations import Moments
from mobula.rl._models.policy import Policy
from mobula.rl._policies import blueprint_of
from mobula.rl._rollouts.generators import seed_globals
from mobula.rl._rollouts.runner import EnvRunner
from mobula.rl._settings import check_choice, number
from mobula.rl._types import Array, Schedule

_NOISE_SEED = 0


@dataclass(kw_only=True)
class ESConfig(AlgorithmConfig):
    """The settings of Evolution Strategies.

    It also has the settings of `AlgorithmConfig`. An iteration has at least ``episodes_per_batch`` episodes and
    ``train_batch_size`` steps.

    Examples:
        >>> from mobula import rl
        >>> config = rl.ESConfig().environment("CartPole-v1").env_runners(num_env_runners=0)
        >>> config = config.training(episodes_per_batch=10, train_batch_size=100)
        >>> algorithm = config.training(model={"fcnet_hiddens": [8]}, noise_size=10_000).build_algo()
        >>> algorithm.train()["num_env_steps_sampled_lifetime"] >= 100
        True
    """

    algorithm_name: ClassVar[str] = "ES"

    lr: Schedule = 0.01
    """The learning rate, or its schedule. It is also called ``stepsize``."""
    train_batch_size: int = 10_000
    """The least number of steps in an iteration."""
    observation_filter: Literal["NoFilter", "MeanStdFilter"] = "MeanStdFilter"
    """With "MeanStdFilter", observations are normalized by their running mean and standard deviation."""
    metrics_num_episodes_for_smoothing: int = 10
    """Metrics such as ``episode_return_mean`` cover at least this many of the latest episodes."""
    episodes_per_batch: int = 1000
    """The least number of episodes in an iteration."""
    noise_stdev: float = 0.02
    """The standard deviation of the perturbations of the weights."""
    noise_size: int = 25_000_000
    """The number of values in the noise table. Each takes four bytes."""
    action_noise_std: float = 0.01
    """The standard deviation of the noise that is added to continuous actions."""
    l2_coeff: float = 0.005
    """The coefficient of weight decay."""
    eval_prob: float = 0.03
    """The fraction of episodes that also run with unperturbed weights. Only the returns of those runs are reported."""
    return_proc_mode: Literal["centered_rank"] = "centered_rank"
    """How returns become the weights of their perturbations. Only their centered ranks are supported."""
    tree_fan_out: int = 8
    """The fan-out of the call tree: how many runners the algorithm calls, and how many runners each of those calls."""

    def validate(self) -> None:
        """Raises ValueError for an invalid value."""
        super().validate()
        self._check_counts(1, "episodes_per_batch", "noise_size", "tree_fan_out")
        for name in ("noise_stdev", "action_noise_std", "l2_coeff", "eval_prob"):
            number(name, self[name])
        check_choice("return_proc_mode", self.return_proc_mode, "centered_rank")
        if self.ignore_env_runner_failures and self.tree_fan_out != ESConfig.tree_fan_out:
            raise unsupported(
                "tree_fan_out with ignore_env_runner_failures", "the algorithm then calls every runner itself"
            )
        if len(self.policies) != 1 or (self.policies_to_train is not None and not self.policies_to_train):
            raise ValueError("ES trains exactly one policy, which all agents share")


class _Table(NamedTuple):
    """The noise table. It is in the object store, unless only this process samples."""

    source: mobula.ObjectRef[Array] | Array

    def read(self, runner: EnvRunner) -> Array:
        if runner.kept is None:  # while it is held, the runner's node keeps its copy
            runner.kept = mobula.get(self.source) if isinstance(self.source, mobula.ObjectRef) else self.source
        return runner.kept


@dataclass(slots=True)
class _Rollouts:
    """The results of the runners' episodes."""

    returns: list[tuple[float, float]] = field(default_factory=list)
    """The returns for each perturbation, when it is added and when it is subtracted."""
    moments: Moments = field(default_factory=Moments)
    report: Report = field(default_factory=Report)

    @staticmethod
    def join(parts: list[_Rollouts]) -> _Rollouts:
        whole = _Rollouts()
        for part in parts:
            whole.returns += part.returns
            whole.moments += part.moments
            whole.report.merge(part.report)
        return whole

    def play(self, runner: EnvRunner, policy: Policy, seed: int, *, reported: bool) -> float:
        """Returns the mean return of one episode in each environment. Equal seeds give equal random numbers."""
        policy.rng = np.random.default_rng(seed)
        runner.seed(policy.rng)
        if runner.worker_index or runner.config.seed is not None:  # else the global generators are the program's own
            seed_globals(np.random.default_rng(seed))
        rollout = runner.play(len(runner.env.envs))
        self.moments += policy.measure([trajectory.observations for trajectory in rollout.trajectories])
        if not reported:
            rollout.report.outcomes.clear()
        self.report.merge(rollout.report)
        return sum(float(trajectory.rewards.sum()) for trajectory in rollout.trajectories) / rollout.report.episodes


def _try_changes(table: _Table, stdev: float, runner: EnvRunner, share: tuple[Array, Array]) -> _Rollouts:
    """Evaluates the perturbations at the offsets, which also seed their episodes.

    It evaluates the unperturbed weights with the other seeds.
    """
    (policy,) = runner.policies.values()
    (offsets, seeds) = share
    noise = table.read(runner)
    weights = policy.network.weights
    rollouts = _Rollouts()
    center = weights.copy()
    rng = policy.rng
    try:
        for seed in seeds:
            rollouts.play(runner, policy, seed, reported=True)
        for offset in offsets:
            change = stdev * noise[offset : offset + len(weights)]
            for place in policy.network.frozen():
                change[place] = 0
            weights[:] = center + change
            added = rollouts.play(runner, policy, offset, reported=False)
            weights[:] = center - change
            rollouts.returns.append((added, rollouts.play(runner, policy, offset, reported=False)))
    finally:
        weights[:] = center
        policy.rng = rng
    return rollouts


def _sum_changes(table: _Table, size: int, runner: EnvRunner, share: tuple[Array, Array]) -> Array:
    noise = table.read(runner)
    total: Array = np.zeros(size, np.float32)
    for offset, factor in zip(*share, strict=True):
        total += float(factor) * noise[offset : offset + size]
    return total


def _add(parts: list[Array]) -> Array:
    return np.sum(parts, axis=0)


def centered_ranks(values: Array) -> Array:
    """Returns the ranks of values, from -0.5 to 0.5. Equal values have equal ranks, so that a tie moves nothing."""
    ordered = np.sort(values, axis=None)
    return (ordered.searchsorted(values, "left") + ordered.searchsorted(values, "right") - 1) / (
        2 * (values.size - 1)
    ) - 0.5


class ESLearner(Learner[ESConfig]):
    """The optimiser of the one policy."""

    def __init__(self, policy: Policy, config: ESConfig) -> None:
        super().__init__(policy, config)
        policy.noise = config.action_noise_std
        if config.noise_size < 2 * len(policy.network.weights):
            raise ValueError(
                f"noise_size is {config.noise_size}, and must be at least twice the {len(policy.network.weights)} "
                "weights of the network"
            )


class ES(Algorithm):
    """Evolution Strategies. It learns from the undiscounted returns of whole episodes."""

    config_class = ESConfig
    learner_class = ESLearner
    _per_policy = Algorithm._per_policy | {"train_batch_size"}

    def _check_training(self) -> None:
        super()._check_training()
        for learner in self._learners.values():
            if learner.config.gamma not in (1, ESConfig.gamma):
                raise unsupported(f"gamma={learner.config.gamma} with ES", "ES learns from undiscounted returns")

    def _blueprint(self, config: ESConfig) -> Blueprint:
        return blueprint_of(config, "direct")

    @functools.cached_property
    def _table(self) -> _Table:
        noise = np.random.default_rng(_NOISE_SEED).standard_normal(self.config.noise_size, np.float32)
        return _Table(mobula.put(noise) if self.config.num_env_runners else noise)

    def training_step(self) -> None:
        """Evaluates a batch of perturbations, and updates the weights once."""
        (learner,) = self._learners.values()
        config = learner.config
        weights = learner.policy.network.weights
        offsets, rollouts = self._try_batch(config, len(weights))
        self._aggregator.add(rollouts.report)
        ranks = centered_ranks(np.array(rollouts.returns))
        shares = self._shares(offsets, (ranks[:, 0] - ranks[:, 1]) / ranks.size)
        ascent = self.env_runner_group.tree(
            functools.partial(_sum_changes, self._table, len(weights)), shares, _add, config.tree_fan_out
        )
        figures = {
            "weights_norm": float(np.linalg.norm(weights)),
            "noisy_return_mean": float(np.mean(rollouts.returns)),
        }
        learner.descend(config.l2_coeff * weights - ascent, self._aggregator.steps, figures)
        learner.policy.moments += rollouts.moments

    def _try_batch(self, config: ESConfig, size: int) -> tuple[Array, _Rollouts]:
        work = functools.partial(_try_changes, self._table, config.noise_stdev)
        tried: Array = np.zeros(0, int)
        rollouts = _Rollouts()
        count = math.ceil(config.episodes_per_batch / (2 * config.num_envs_per_env_runner))
        while count > 0:
            offsets = self._rng.integers(config.noise_size - size + 1, size=count)
            seeds = self._rng.integers(1 << 63, size=math.ceil(2 * count * config.eval_prob))
            more = self.env_runner_group.tree(work, self._shares(offsets, seeds), _Rollouts.join, config.tree_fan_out)
            tried = np.concatenate([tried, offsets])
            rollouts = _Rollouts.join([rollouts, more])
            count = math.ceil((config.train_batch_size / rollouts.report.steps - 1) * len(tried))
        return tried, rollouts

    def _shares(self, first: Array, second: Array) -> list[tuple[Array, Array]]:
        runners = self.env_runner_group.present
        return list(zip(np.array_split(first, runners), np.array_split(second, runners), strict=True))

    def cleanup(self) -> None:
        """Stops the runners, and frees the noise table."""
        vars(self).pop("_table", None)
        super().cleanup()
