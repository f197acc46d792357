"""Derives the settings and the blueprint of each policy from the algorithm's settings and the environment's spaces."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from mobula._library_api.ray_options import unsupported
from mobula.rl import _scopes
from mobula.rl._callbacks import listed, tolerant
from mobula.rl._config import AlgorithmConfig
from mobula.rl._models.blueprint import Blueprint, Kind
from mobula.rl._registry import registry
from mobula.rl._rollouts.episode import Episode
from mobula.rl._rollouts.vector import VectorEnv
from mobula.rl._specs import (
    FlattenObservations,
    MeanStdFilter,
    MultiRLModuleSpec,
    PolicySpec,
    RLModuleSpec,
    model_settings,
)
from mobula.rl._types import PolicyID, Space

_COMMON = (
    "explore",
    "clip_rewards",
    "horizon",
    "batch_mode",
    "rollout_fragment_length",
    "n_step",
    "num_env_runners",
    "num_gpus",
    "seed",
)
"""Settings for which an override is refused as soon as the policy is built.

``check_overrides`` refuses the rest before training.
"""


def _spec_of(name: PolicyID, config: AlgorithmConfig) -> PolicySpec:
    given = config.policies[name] if isinstance(config.policies, Mapping) else None
    return given if isinstance(given, PolicySpec) else PolicySpec(*(given or ()))


def with_overrides(name: PolicyID, config: AlgorithmConfig) -> AlgorithmConfig:
    """Returns a copy of the settings with the overrides for one policy."""
    own = config.copy().update_from_dict(_spec_of(name, config).config or {})
    return own.update_from_dict(config.algorithm_config_overrides_per_module.get(name, {}))


def check_overrides(config: AlgorithmConfig, per_policy: Collection[str]) -> None:
    """Raises ValueError for settings of a policy that does not exist.

    It also does so for an override that is not among ``per_policy``.
    """
    specs = config.rl_module_spec.rl_module_specs if isinstance(config.rl_module_spec, MultiRLModuleSpec) else {}
    for setting, names in (
        ("rl_module_specs", specs),
        ("algorithm_config_overrides_per_module", config.algorithm_config_overrides_per_module),
    ):
        if unknown := sorted(set(names) - set(config.policies)):
            raise unsupported(
                f"{setting} for {unknown[0]!r}, which is not a policy", f"the policies are {sorted(config.policies)}"
            )
    for name in config.policies:
        _refuse_overrides(
            name,
            [
                setting
                for setting in _scopes.differing(config, with_overrides(name, config))
                if setting not in per_policy
            ],
        )


def _refuse_overrides(name: PolicyID, settings: list[str]) -> None:
    if settings:
        raise unsupported(
            f"the overrides of the policy {name!r}", f"{' and '.join(settings)} must be the same for all policies"
        )


def config_of(name: PolicyID, config: AlgorithmConfig, envs: VectorEnv | None) -> AlgorithmConfig:
    """Returns the settings of one policy, in which the spaces, the filter and the model are filled in."""
    spec = _spec_of(name, config)
    if spec.policy_class is not None:
        raise unsupported(f"a policy_class, which the policy {name!r} has")
    own = with_overrides(name, config)
    _refuse_overrides(name, [setting for setting in _COMMON if own.get(setting) != config.get(setting)])
    modules = own.rl_module_spec
    module = own.rl_module_spec = (
        modules.rl_module_specs.get(name) if isinstance(modules, MultiRLModuleSpec) else modules
    ) or RLModuleSpec()
    own.rl_module(model=module.model_config or {})
    for which, setting in enumerate(("observation_space", "action_space")):
        stated = [getattr(source, setting) for source in (module, spec, own) if getattr(source, setting) is not None]
        own[setting] = stated[0] if stated else envs and _agents_space(name, config, envs, which)
        if own[setting] is None:
            raise ValueError(
                f"the {setting} of the policy {name!r} is not known: set env to an environment that has one, "
                "or state it"
            )
    if own.env_to_module_connector is not None:
        connectors = listed(tolerant(own.env_to_module_connector)(envs, None, None))
        # the user's function may need the environments, which blueprint_of lacks
        own.env_to_module_connector = lambda: connectors
        for connector in connectors:
            if type(connector) is MeanStdFilter:
                own.observation_filter = "MeanStdFilter"
            elif type(connector) is not FlattenObservations:
                advice = (
                    "mobula.rl has the connectors FlattenObservations and MeanStdFilter, "
                    "so wrap the environment instead"
                )
                raise unsupported(f"the env_to_module_connector {type(connector).__name__}", advice)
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
    # a module of the user's has settings of its own
    model = config.model if model_class else model_settings(config.model)
    model_class = model_class or model["custom_model"]
    flattens = FlattenObservations in map(
        type, listed(config.env_to_module_connector and config.env_to_module_connector())
    )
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
        input_form="flat" if flattens else getattr(model_class, "_mobula_input_form", "one_hot"),
        filters=config.observation_filter == "MeanStdFilter",
        explore=config.explore,
        normalize_actions=config.normalize_actions,
        clip_actions=config.clip_actions,
        action_mask_key=config.action_mask_key,
    )
