"""Where each setting is read.

That decides whether it may change after the algorithm is built or differ between policies.
"""

from __future__ import annotations

import copy

from mobula._library_api.ray_options import unsupported
from mobula.rl._config import AlgorithmConfig
from mobula.rl._settings import FIXED
from mobula.rl._types import Settings

LEARNING = frozenset({
    "lr", "lr_schedule", "adam_epsilon", "grad_clip", "grad_clip_by",
    "use_gae", "lambda_", "vf_loss_coeff", "entropy_coeff", "entropy_coeff_schedule",
    "minibatch_size", "num_epochs", "shuffle_batch_per_epoch", "clip_param", "vf_clip_param", "use_kl_loss", "kl_coeff",
    "kl_target", "epsilon", "training_intensity", "target_network_update_freq", "tau", "double_q", "td_error_loss_fn",
    "store_buffer_in_checkpoints", "episodes_per_batch", "noise_stdev", "l2_coeff", "eval_prob", "tree_fan_out",
})  # fmt: skip
"""The learner of each policy reads these at every update."""

POLICY = frozenset({
    "observation_space", "action_space", "normalize_actions", "clip_actions", "action_mask_key", "observation_filter",
    "env_to_module_connector", "model", "rl_module_spec", "exploration_config", "dueling", "hiddens",
    "action_noise_std",
})  # fmt: skip
"""Each policy is built from these. Training and evaluation use the same policies."""

REPLAY = frozenset({"gamma", "replay_buffer_config", "prioritized_replay", "num_steps_sampled_before_learning_starts"})
"""Each learner is built from these. A replay buffer holds rewards that are already discounted."""

ITERATION = frozenset({
    "policy_mapping_fn", "explore", "horizon", "clip_rewards", "batch_mode", "rollout_fragment_length", "render_env",
    "restart_failed_sub_environments", "sample_timeout_s", "train_batch_size", "min_time_s_per_iteration",
    "min_sample_timesteps_per_iteration", "evaluation_interval", "evaluation_duration", "evaluation_duration_unit",
})  # fmt: skip
"""The algorithm and its runners read these in every iteration, for all policies."""

UNREAD = frozenset({*FIXED, "framework_str"})
CHANGEABLE = LEARNING | ITERATION | UNREAD


def added_by_user(config: AlgorithmConfig) -> set[str]:
    """Returns the settings that the user's subclass has added.

    Only the user's code reads them, so they may change and differ between policies.
    """
    built_in = next(
        cls for cls in type(config).__mro__ if cls.__module__.startswith("mobula.") and issubclass(cls, AlgorithmConfig)
    )
    return config.__dataclass_fields__.keys() - built_in.__dataclass_fields__.keys()


def detached(config: AlgorithmConfig) -> AlgorithmConfig:
    """Returns a copy that does not see a change to the dicts, lists and sets of a configuration.

    They are copied one level deep only, because an environment may change the objects in its env_config.
    """
    other = copy.copy(config)
    vars(other).update({name: value.copy() for name, value in vars(config).items() if type(value) in (dict, list, set)})
    other.algorithm_config_overrides_per_module = {
        name: dict(own) for name, own in config.algorithm_config_overrides_per_module.items()
    }
    return other


def differing(first: AlgorithmConfig, second: AlgorithmConfig) -> list[str]:
    """Returns the names of the settings in which two configurations differ."""
    return [name for name in vars(first) | vars(second) if not _same(first.get(name), second.get(name))]


def _same(first: object, second: object) -> bool:
    if first is second:
        return True
    if isinstance(first, dict) and isinstance(second, dict):
        return first.keys() == second.keys() and all(_same(first[key], second[key]) for key in first)
    try:
        return bool(first == second)
    except (ValueError, RuntimeError):  # arrays and tensors have no truth value
        return False


class ChangeTracker:
    """Finds the changes that a program makes to a configuration that is in use."""

    def __init__(self, config: AlgorithmConfig) -> None:
        self._remember(config)

    def take(self, config: AlgorithmConfig) -> Settings:
        """Returns the settings that have changed since the last call.

        Raises ValueError if one is invalid or cannot take effect.
        """
        changed = differing(self.accepted, config)
        if not changed:
            return {}
        if refused := [name for name in changed if name not in CHANGEABLE | added_by_user(config)]:
            advice = "build an algorithm with the new settings, and restore a checkpoint into it"
            raise unsupported(f"a change of {' and '.join(refused)} after the algorithm was built", advice)
        config.validate()
        self._remember(config)
        return {name: config[name] for name in changed}

    def _remember(self, config: AlgorithmConfig) -> None:
        self.accepted = detached(config)
        """The settings at the last call that did not raise."""
