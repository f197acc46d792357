"""From the settings of an algorithm and the spaces of its environment to the settings and the blueprint of each policy."""

from __future__ import annotations

from collections.abc import Mapping

from mobula.rl._callbacks import listed, tolerant
from mobula.rl._config import AlgorithmConfig
from mobula.rl._models.blueprint import Blueprint, Kind
from mobula.rl._registry import registry
from mobula.rl._rollouts.episode import Episode
from mobula.rl._rollouts.vector import VectorEnv
from mobula.rl._settings import ELSEWHERE
from mobula.rl._specs import FlattenObservations, MeanStdFilter, MultiRLModuleSpec, PolicySpec, RLModuleSpec, model_settings
from mobula.rl._types import PolicyID, Space

_COMMON = ("explore", "clip_rewards", "horizon", "batch_mode", "rollout_fragment_length", "n_step", "num_env_runners", "num_gpus", "seed")
"""Settings that one might want for a single policy, and that runners and the algorithm read once for all."""


def config_of(name: PolicyID, config: AlgorithmConfig, envs: VectorEnv | None) -> AlgorithmConfig:
    """Returns the settings of one policy, in which the spaces, the filter and the model are filled in."""
    given = config.policies[name] if isinstance(config.policies, Mapping) else None
    spec = given if isinstance(given, PolicySpec) else PolicySpec(*(given or ()))
    if spec.policy_class is not None:
        raise ValueError(f"mobula.rl does not support a class for the policy {name!r}; {ELSEWHERE}")
    own = config.copy().update_from_dict(spec.config or {}).update_from_dict(config.algorithm_config_overrides_per_module.get(name, {}))
    if differing := [setting for setting in _COMMON if own.get(setting) != config.get(setting)]:
        raise ValueError(f"{' and '.join(differing)} must be the same for all policies, and {name!r} has its own")
    modules = own.rl_module_spec
    module = own.rl_module_spec = (modules.rl_module_specs.get(name) if isinstance(modules, MultiRLModuleSpec) else modules) or RLModuleSpec()
    own.rl_module(model=module.model_config or {})
    for which, setting in enumerate(("observation_space", "action_space")):
        stated = [getattr(source, setting) for source in (module, spec, own) if getattr(source, setting) is not None]
        own[setting] = stated[0] if stated else envs and _agents_space(name, config, envs, which)
        if own[setting] is None:
            raise ValueError(f"the {setting} of the policy {name!r} is not known: set env to an environment that has one, or state it")
    if own.env_to_module_connector is not None:
        for connector in listed(tolerant(own.env_to_module_connector)(envs, None, None)):
            if isinstance(connector, MeanStdFilter):
                own.observation_filter = "MeanStdFilter"
            elif not isinstance(connector, FlattenObservations):
                raise ValueError(
                    f"mobula.rl has the connectors FlattenObservations and MeanStdFilter: wrap the environment in place of {connector!r}"
                )
    own.validate()
    return own


def _agents_space(name: PolicyID, config: AlgorithmConfig, envs: VectorEnv, which: int) -> Space:
    """Returns the space that all agents have, or else that of an agent who uses the policy."""
    spaces = {agent: pair[which] for agent, pair in envs.spaces().items()}
    first = next(iter(spaces.values()), None)
    if config.policy_mapping_fn is None or all(space == first for space in spaces.values()):
        return first
    choose = tolerant(config.policy_mapping_fn)
    return next((space for agent, space in spaces.items() if choose(agent, Episode(0), worker=None) == name), None)


def blueprint_of(config: AlgorithmConfig, kind: Kind) -> Blueprint:
    """Returns the blueprint for settings that ``config_of`` has returned."""
    model_class = getattr(config.rl_module_spec, "module_class", None)
    model = config.model if model_class else model_settings(config.model)  # a module of the user's has settings of its own
    model_class = model_class or model["custom_model"]
    if isinstance(model_class, str):
        model_class = registry.find("model", model_class)
        if model_class is None:
            raise ValueError(f"no model was registered as {model['custom_model']!r}")
    return Blueprint(
        kind=kind,
        observation_space=config.observation_space,
        action_space=config.action_space,
        model=model,
        model_class=model_class,
        filters=config.observation_filter == "MeanStdFilter",
        explore=config.explore,
        normalize_actions=config.normalize_actions,
        clip_actions=config.clip_actions,
        action_mask_key=config.action_mask_key,
    )
