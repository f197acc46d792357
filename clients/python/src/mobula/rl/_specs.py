"""Descriptions of policies and their networks, as a configuration has them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from mobula.rl._settings import canonical
from mobula.rl._types import PolicyID, Settings, Space

_MODEL_ALIASES = {"post_fcnet_hiddens": "head_fcnet_hiddens", "post_fcnet_activation": "head_fcnet_activation"}


@dataclass(kw_only=True)
class DefaultModelConfig:
    """The built-in network: convolutions for images or else dense layers, then a head for actions and one for the value."""

    fcnet_hiddens: Sequence[int] = (256, 256)
    fcnet_activation: str | None = "tanh"
    conv_filters: Sequence[Sequence[int | Sequence[int]]] | None = None
    """For each convolution: channels, kernel and stride."""
    conv_activation: str | None = "relu"
    head_fcnet_hiddens: Sequence[int] = ()
    head_fcnet_activation: str | None = "relu"
    vf_share_layers: bool = True
    """Whether both heads stand on the same layers."""
    free_log_std: bool = False
    """Whether the spread of continuous actions is a weight of its own instead of a function of the observation."""
    use_lstm: bool = False
    """Recurrent networks are refused."""
    custom_model: str | type | None = None
    custom_model_config: Settings = field(default_factory=dict)


MODEL_DEFAULTS = vars(DefaultModelConfig())


def model_settings(model: Mapping[str, object]) -> Settings:
    """Returns all settings of the built-in network, with today's names. Raises ValueError for one that it does not have."""
    fixed = {"use_lstm": (False,), "use_attention": (False,), "no_final_linear": (False,), "fcnet_use_layernorm": (False,)}
    return MODEL_DEFAULTS | canonical("the model", model, MODEL_DEFAULTS, aliases=_MODEL_ALIASES, fixed=fixed)


@dataclass
class PolicySpec:
    """One policy among several. Spaces that are not given are those of its agents; ``config`` has the settings in which it differs."""

    policy_class: None = None
    observation_space: Space = None
    action_space: Space = None
    config: Settings | None = None


@dataclass
class RLModuleSpec:
    """The network of a policy: a subclass of ``mobula.rl.torch.TorchRLModule``, or else the built-in one."""

    module_class: type | None = None
    observation_space: Space = None
    action_space: Space = None
    model_config: Settings | DefaultModelConfig | None = None


@dataclass(kw_only=True)
class MultiRLModuleSpec:
    """The networks of several policies."""

    rl_module_specs: Mapping[PolicyID, RLModuleSpec] = field(default_factory=dict)


@dataclass(kw_only=True)
class FlattenObservations:
    """For ``env_to_module_connector``: asks that observations become vectors, as they always do."""

    multi_agent: bool = False


@dataclass(kw_only=True)
class MeanStdFilter:
    """For ``env_to_module_connector``: the same as ``observation_filter="MeanStdFilter"``."""

    multi_agent: bool = False
