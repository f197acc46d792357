"""Deep Q-Networks (Mnih et al., 2015).

It has double Q-learning, a dueling head, n-step returns and prioritised replay.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, ClassVar, Literal, Self

import numpy as np
from gymnasium import spaces

from mobula._library_api.ray_options import unsupported
from mobula.rl._algorithm import Algorithm
from mobula.rl._algorithms.replay import Replay, Transitions
from mobula.rl._config import AlgorithmConfig
from mobula.rl._learner import Learner, scheduled
from mobula.rl._models.blueprint import Blueprint
from mobula.rl._models.policy import Policy
from mobula.rl._policies import blueprint_of
from mobula.rl._rollouts.trajectory import Trajectory
from mobula.rl._settings import canonical, check_choice, check_schedule, number, whole
from mobula.rl._types import Array, Schedule, Settings, State

_REPLAY = {"type": "PrioritizedEpisodeReplayBuffer", "capacity": 50_000, "alpha": 0.6, "beta": 0.4, "eps": 1e-6}
_REPLAY_ALIASES = {
    "buffer_size": "capacity",
    "prioritized_replay_alpha": "alpha",
    "prioritized_replay_beta": "beta",
    "prioritized_replay_eps": "eps",
}
_REPLAY_FIXED = {
    "_enable_replay_buffer_api": (False, True),
    "replay_sequence_length": (1,),
    "storage_unit": ("timesteps",),
}
_REPLAY_TYPES = [
    f"{a}{b}{c}ReplayBuffer" for a in ("", "MultiAgent") for b in ("", "Prioritized") for c in ("", "Episode")
]
_EXPLORATION = {"initial_epsilon": 1.0, "final_epsilon": 0.02, "warmup_timesteps": 0, "epsilon_timesteps": 10_000}


@dataclass(kw_only=True)
class DQNConfig(AlgorithmConfig):
    """The settings of Deep Q-Networks, which need Discrete actions.

    It also has the settings of `AlgorithmConfig`. Its ``train_batch_size`` is the number of transitions that each
    update draws from the replay buffer.

    Examples:
        >>> from mobula import rl
        >>> config = rl.DQNConfig().environment("CartPole-v1").reporting(min_sample_timesteps_per_iteration=100)
        >>> config = config.training(replay_buffer_config={"capacity": 10_000}, epsilon=[[0, 1.0], [5000, 0.02]])
        >>> config.build_algo().train()["num_env_steps_sampled_lifetime"]
        100
    """

    algorithm_name: ClassVar[str] = "DQN"

    num_env_runners: int = 0
    """The number of actors that sample. With 0, the algorithm's own process samples."""
    lr: Schedule = 5e-4
    """The learning rate, or its schedule."""
    grad_clip: float | None = 40.0
    """The limit of the gradient."""
    min_sample_timesteps_per_iteration: int = 1000
    """An iteration continues until it has sampled this many steps."""
    evaluation_config: Settings | None = field(default_factory=lambda: {"explore": False})
    """The settings that differ during evaluation. By default, evaluation is greedy."""
    epsilon: Schedule = ((0, 1.0), (10_000, 0.05))
    """The fraction of random actions. The older ``exploration_config`` replaces it."""
    num_steps_sampled_before_learning_starts: int = 1000
    """The number of steps that are sampled before the first update."""
    training_intensity: float | None = None
    """The number of transitions that are trained on per sampled step.

    With None, there is one update after each round of sampling.
    """
    target_network_update_freq: int = 500
    """The number of sampled steps between updates of the target network."""
    tau: float = 1.0
    """The fraction by which each update moves the target network towards the online network."""
    double_q: bool = True
    """Whether the online network chooses the next action that the target network evaluates."""
    dueling: bool = True
    """Whether the built-in network has separate heads for the value and the advantages."""
    hiddens: list[int] = field(default_factory=lambda: [256])
    """The layers of the heads, unless the model has ``head_fcnet_hiddens``."""
    n_step: int = 1
    """The number of rewards that a target sums before it uses the estimated value."""
    td_error_loss_fn: Literal["huber", "mse"] = "huber"
    """The loss of the temporal difference error."""
    replay_buffer_config: Settings = field(default_factory=_REPLAY.copy)
    """The settings of the replay buffer.

    "capacity" is the number of transitions, by default 50,000. "alpha" (0.6) is the exponent of the priorities, "beta"
    (0.4) is the exponent of the importance weights, and "eps" (1e-6) is added to each priority. A "type" without
    "Prioritized" in its name samples uniformly.
    """
    prioritized_replay: bool = True
    """Whether transitions with a greater error are drawn more often."""
    store_buffer_in_checkpoints: bool = False
    """Whether checkpoints include the replay buffer."""

    def update_from_dict(self, config_dict: Mapping[str, Any]) -> Self:
        """Changes settings.

        The replay buffer's settings may also be given at the top level, as in early versions of RLlib.
        """
        settings = dict(config_dict)
        replay = {new: settings.pop(old) for old, new in _REPLAY_ALIASES.items() if old in settings}
        super().update_from_dict(settings)
        return super().update_from_dict({"replay_buffer_config": replay}) if replay else self

    def _implied(self) -> Settings:
        given = self.replay_buffer_config if isinstance(self.replay_buffer_config, dict) else {}
        replay = _REPLAY | {_REPLAY_ALIASES.get(name, name): value for name, value in given.items()}
        return super()._implied() | {old: replay[new] for old, new in _REPLAY_ALIASES.items()}

    def validate(self) -> None:
        """Raises ValueError for an invalid value."""
        super().validate()
        self._check_counts(0, "num_steps_sampled_before_learning_starts", "target_network_update_freq")
        self._check_counts(1, "n_step")
        number("tau", self.tau, most=1)
        number("training_intensity", self.training_intensity or 0)
        check_choice("td_error_loss_fn", self.td_error_loss_fn, "huber", "mse")

    def _check_exploration(self) -> None:
        check_schedule("epsilon", _epsilon(self))


def _epsilon(config: DQNConfig) -> Schedule:
    if not config.exploration_config:
        return config.epsilon
    own = _EXPLORATION | canonical(
        "exploration_config", config.exploration_config, _EXPLORATION, aliases={}, fixed={"type": ("EpsilonGreedy",)}
    )
    return (own["warmup_timesteps"], own["initial_epsilon"]), (
        own["warmup_timesteps"] + own["epsilon_timesteps"],
        own["final_epsilon"],
    )


def _replay(config: DQNConfig) -> Replay:
    own = _REPLAY | canonical(
        "replay_buffer_config", config.replay_buffer_config, _REPLAY, aliases=_REPLAY_ALIASES, fixed=_REPLAY_FIXED
    )
    check_choice("the type of the replay buffer", own["type"], *_REPLAY_TYPES)
    alpha = number("alpha", own["alpha"]) if config.prioritized_replay and "Prioritized" in str(own["type"]) else 0.0
    return Replay(whole("capacity", own["capacity"], 1), alpha, number("beta", own["beta"]), number("eps", own["eps"]))


class DQNLearner(Learner[DQNConfig]):
    """Trains one policy."""

    def __init__(self, policy: Policy, config: DQNConfig) -> None:
        super().__init__(policy, config)
        self.replay = _replay(config)
        self.target = Policy(policy.blueprint, on_gpu=config.num_gpus > 0)
        self.target.adopt(policy.snapshot())
        self._target_at = 0  # the step count at the last update of the target network
        self._owed = 0.0  # updates
        self._warm_up = config.num_steps_sampled_before_learning_starts  # the steps to sample before the first update
        self._epsilon = _epsilon(config)
        policy.noise = scheduled(self._epsilon, 0)

    def reconfigure(self, changes: Settings, sampled: int) -> None:
        super().reconfigure(changes, sampled)
        self._epsilon = _epsilon(self.config)
        self.policy.noise = scheduled(self._epsilon, sampled)

    def learn(self, trajectories: list[Trajectory], played: int, sampled: int) -> None:
        """Stores the trajectories of ``played`` new steps, and runs the updates that are due.

        ``sampled`` is the total number of steps.
        """
        config = self.config
        policy = self.policy
        for trajectory in trajectories:
            transitions = Transitions.of(trajectory, config.gamma, config.n_step)
            self.replay.add(transitions)
            policy.moments += policy.measure([transitions.observations])
        policy.noise = scheduled(self._epsilon, sampled)
        self._warm_up -= played
        if self._warm_up > 0 or not len(self.replay):
            return
        self._owed += played * config.training_intensity / config.train_batch_size if config.training_intensity else 1
        self.target.moments = policy.moments
        while self._owed >= 1:
            self._owed -= 1
            batch, places, weights = self.replay.sample(config.train_batch_size, policy.rng)
            gradient, figures, errors = self.gradient(batch, weights)
            self.descend(gradient, sampled, figures)
            self.replay.rate(places, errors)
        if sampled - self._target_at >= config.target_network_update_freq:
            self._target_at = sampled
            self._move_target(config.tau)

    def _move_target(self, tau: float) -> None:
        target = self.target.network
        online = self.policy.network
        target.weights[:] += tau * (online.weights - target.weights)
        old = target.get_buffers()
        buffers = online.get_buffers()
        for name, new in buffers.items():
            if tau < 1 and new.dtype.kind == "f" and name in old and old[name].shape == new.shape:
                buffers[name] = (1 - tau) * old[name] + tau * new
        target.set_buffers(buffers)

    def gradient(self, batch: Transitions, weights: Array) -> tuple[Array, dict[str, float], Array]:
        """Returns the gradient of the loss, its metrics, and the TD error of each transition."""
        rows = np.arange(len(weights))
        later, _ = self.target.forward(batch.later)
        best = (self.policy.forward(batch.later)[0] if self.config.double_q else later).argmax(1)
        worth, _ = self.policy.forward(batch.observations)
        chosen = worth[rows, batch.actions]
        errors = chosen - (batch.rewards + batch.discounts * later[rows, best])
        if self.config.td_error_loss_fn == "huber":
            slopes = errors.clip(-1, 1)
            losses = slopes * (errors - slopes / 2)
        else:
            slopes = 2 * errors
            losses = errors**2
        by_worth = np.zeros_like(worth)
        by_worth[rows, batch.actions] = weights * slopes / len(rows)
        loss, mean_q, mean_error = np.mean([weights * losses, chosen, np.abs(errors)], axis=1).tolist()
        figures = {
            "total_loss": loss,
            "qf_loss": loss,
            "qf_mean": mean_q,
            "mean_q": mean_q,
            "td_error_mean": mean_error,
            "epsilon": self.policy.noise,
        }
        return self.policy.backward(by_worth, np.zeros(len(rows))), figures, errors

    def get_state(self) -> State:
        replay = self.replay.get_state() if self.config.store_buffer_in_checkpoints else None
        counts = {"target_at": self._target_at, "owed": self._owed, "warm_up": replay and self._warm_up}
        return super().get_state() | counts | {"target": self.target.get_weights(), "replay": replay}

    def set_state(self, state: State) -> None:
        super().set_state(state)
        self.target.set_weights(state["target"])
        self._target_at, self._owed = state["target_at"], state.get("owed", 0.0)
        if state["replay"] is not None:
            self.replay.set_state(state["replay"])
        # Many updates on a buffer that has only begun to fill again would ruin the restored policy.
        self._warm_up = self.config.num_steps_sampled_before_learning_starts - len(self.replay)
        if state.get("warm_up") is not None:
            self._warm_up = state["warm_up"]


class DQN(Algorithm):
    """Deep Q-Networks, for actions of a Discrete space."""

    config_class = DQNConfig
    learner_class = DQNLearner
    _per_policy = Algorithm._per_policy | {"train_batch_size"}

    def _blueprint(self, config: DQNConfig) -> Blueprint:
        if not isinstance(config.action_space, spaces.Discrete):
            raise ValueError(
                f"DQN needs actions of a Discrete space, not of {config.action_space}: PPO, A3C and ES take any"
            )
        blueprint = blueprint_of(config, "q")
        if blueprint.model_class is not None:  # it gives the Q-values itself
            return blueprint
        heads = blueprint.model["head_fcnet_hiddens"] or config.hiddens
        return replace(
            blueprint,
            kind="dueling_q" if config.dueling else "q",
            model=blueprint.model | {"head_fcnet_hiddens": heads},
        )

    def _check_training(self) -> None:
        super()._check_training()
        has_built_in = any(policy.blueprint.model_class is None for policy in self._policies.values())
        if not has_built_in and list(self.config.hiddens or ()) not in ([], DQNConfig().hiddens):
            raise unsupported(
                "hiddens with a network of your own", "that network returns the Q-values, so add the layers to it"
            )
        own = [(learner.config, learner.policy.blueprint) for learner in self._learners.values()]
        heads = [
            (list(config.hiddens or ()), list(built.model["head_fcnet_hiddens"] or ()))
            for config, built in own
            if built.model_class is None
        ]
        if heads and all(hiddens not in ([], DQNConfig().hiddens, used) for hiddens, used in heads):
            raise unsupported(
                "hiddens together with other head_fcnet_hiddens", "both set the layers of the head, so give only one"
            )
        if any(config.dueling and built.model_class is not None for config, built in own):
            # It is not refused, because it is the default.
            message = (
                "dueling adds no head to a network of your own, whose outputs are the Q-values; "
                "dueling=False turns this warning off"
            )
            logging.getLogger("mobula.rl").warning(message)

    def training_step(self) -> None:
        """Samples a few steps, and trains on transitions from the replay buffer."""
        config: DQNConfig = self.config
        length = config.rollout_fragment_length
        before = self._aggregator.steps
        trajectories = self._sample(config.n_step if length == "auto" else length, overlap=config.n_step - 1)
        for name, learner in self._learners.items():
            learner.learn(
                [trajectory for trajectory in trajectories if trajectory.policy == name],
                self._aggregator.steps - before,
                self._aggregator.steps,
            )
