"""Descriptions of policies and their networks, as a configuration has them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, Self

from mobula._library_api.ray_options import unsupported
from mobula.rl._settings import canonical
from mobula.rl._types import PolicyID, Settings, Space

_MODEL_ALIASES = {"post_fcnet_hiddens": "head_fcnet_hiddens", "post_fcnet_activation": "head_fcnet_activation"}
MODEL_FIXED = {
    "use_lstm": (False,),
    "use_attention": (False,),
    "no_final_linear": (False,),
    "fcnet_use_layernorm": (False,),
}
"""Features of RLlib's networks that can only be off."""


class _Spec:
    """A dataclass whose namesake in RLlib has more fields. The error for one of those fields says how to run RLlib."""

    __dataclass_fields__: ClassVar[dict[str, Any]]

    def __new__(cls, *_: object, **fields: object) -> Self:
        if cls.__module__ == __name__ and (unknown := sorted(fields.keys() - cls.__dataclass_fields__.keys())):
            raise unsupported(f"the argument {unknown[0]} of {cls.__name__}", error=TypeError)
        return super().__new__(cls)


@dataclass(kw_only=True)
class DefaultModelConfig(_Spec):
    """The built-in network.

    It has convolutions for images or else dense layers, and then a head for actions and one for the value.
    """

    fcnet_hiddens: Sequence[int] = (256, 256)
    """The number of units in each dense layer."""
    fcnet_activation: str | None = "tanh"
    """The activation of the dense layers, which is "tanh", "relu", "elu" or "silu". None means no activation."""
    conv_filters: Sequence[Sequence[int | Sequence[int]]] | None = None
    """For each convolution: channels, kernel and stride."""
    conv_activation: str | None = "relu"
    """The activation of the convolutions."""
    head_fcnet_hiddens: Sequence[int] = ()
    """The number of units in each hidden layer of the heads."""
    head_fcnet_activation: str | None = "relu"
    """The activation of those layers."""
    vf_share_layers: bool = True
    """Whether the action head and the value head share their layers."""
    free_log_std: bool = False
    """Whether the standard deviation of continuous actions is a free parameter, instead of a function of the
    observation.
    """
    use_lstm: bool = False
    """Recurrent networks are not supported."""
    custom_model: str | type | None = None
    """A subclass of ``TorchModelV2``, or a name from ``register_model``. It replaces the built-in network."""
    custom_model_config: Settings = field(default_factory=dict)
    """The settings of the ``custom_model``."""


MODEL_DEFAULTS = vars(DefaultModelConfig())


def model_settings(model: Mapping[str, object]) -> Settings:
    """Returns all settings of the built-in network, with today's names.

    Raises ValueError for one that it does not have.
    """
    return MODEL_DEFAULTS | canonical("the model", model, MODEL_DEFAULTS, aliases=_MODEL_ALIASES, fixed=MODEL_FIXED)


@dataclass
class PolicySpec(_Spec):
    """One of several policies.

    The spaces default to those of its agents. ``config`` has the settings that differ for this policy.
    """

    policy_class: None = None
    observation_space: Space = None
    action_space: Space = None
    config: Settings | None = None


@dataclass
class RLModuleSpec(_Spec):
    """The network of a policy: a subclass of ``mobula.rl.torch.TorchRLModule``, or else the built-in one."""

    module_class: type | None = None
    observation_space: Space = None
    action_space: Space = None
    model_config: Settings | DefaultModelConfig | None = None


@dataclass(kw_only=True)
class MultiRLModuleSpec(_Spec):
    """The networks of several policies."""

    rl_module_specs: Mapping[PolicyID, RLModuleSpec] = field(default_factory=dict)


@dataclass(kw_only=True)
class FlattenObservations(_Spec):
    """Gives the network each observation as one vector, in which discrete parts are one-hot.

    Use it in ``env_to_module_connector``.
    """

    multi_agent: bool = False


@dataclass(kw_only=True)
class MeanStdFilter(_Spec):
    """For ``env_to_module_connector``: the same as ``observation_filter="MeanStdFilter"``."""

    multi_agent: bool = False
