"""The interface of a policy's network, and the layers of the built-in network."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

import numpy as np
from gymnasium import spaces

from mobula.rl._settings import check_choice, whole
from mobula.rl._types import Array, Settings, Space

if TYPE_CHECKING:
    from torch import nn

_IMAGE_SIDE_MIN = 32
_FILTERS = ((16, 8, 4), (32, 4, 2), (64, 3, 2))
_IMAGE_FEATURES = 256


class CannotActError(ValueError):
    """A network chooses actions in a way that is not supported. It can still be built, so that its checkpoints open."""


class Network(Protocol):
    """A function from rows of numbers to outputs and values, which can be differentiated."""

    input_dtype: type
    """The type of the rows: float32, or float64 if the network gets large integers exactly."""

    shapes: dict[str, tuple[int, ...]]
    """The parts of ``weights``, in order."""

    @property
    def weights(self) -> Array:
        """All parameters, as one vector of float32. Changing it in place changes the network."""
        ...

    def frozen(self) -> list[slice]:
        """Returns the parts of ``weights`` that training must not change."""
        ...

    def get_buffers(self) -> dict[str, Array]:
        """Returns copies of the state that is not learnt by gradients, such as running means and counters."""
        ...

    def set_buffers(self, buffers: Mapping[str, Array]) -> None:
        """Replaces some buffers.

        Raises ValueError, before it changes any, for a buffer that the network does not have.
        """
        ...

    def infer(self, rows: Array) -> Array:
        """Returns the outputs alone, without exploration."""
        ...

    def act(self, rows: Array, explore: bool) -> tuple[Array, Array | None]:
        """Returns the outputs, and encoded actions if the network chooses them itself."""
        ...

    def forward(self, rows: Array) -> tuple[Array, Array]:
        """Returns the outputs and a value for each row, and remembers what ``backward`` needs."""
        ...

    def backward(self, by_outputs: Array, by_values: Array) -> Array:
        """Backpropagates a loss's gradient from the last results of ``forward`` to the weights.

        The result is valid until the next call.
        """
        ...

    def as_torch(self) -> nn.Module:
        """Returns the network as a module of torch, which shares its weights."""
        ...


def views(vector: Array, shapes: Mapping[str, tuple[int, ...]]) -> dict[str, Array]:
    """Returns the parts of a vector, which share its memory."""
    parts = np.split(vector, np.cumsum([math.prod(shape) for shape in shapes.values()])[:-1])
    return {name: part.reshape(shape) for (name, shape), part in zip(shapes.items(), parts[: len(shapes)], strict=True)}


@dataclass(frozen=True, slots=True)
class Layer:
    """A dense layer, or a convolution if it has a kernel."""

    inputs: int
    outputs: int
    activation: str = "linear"
    gain: float = 1.0
    """The initial norm of each unit's weights."""
    kernel: tuple[int, ...] = ()
    stride: tuple[int, ...] = ()


class Layout:
    """The built-in network: "trunk" reads the observation, "pi" makes outputs of its result, and "vf" the value.

    A stack may be empty.
    """

    def __init__(self, model: Settings, space: Space, outputs: int, *, has_value: bool) -> None:
        self.image: tuple[int, ...] | None = None
        """Height, width and channels, if the first layers are convolutions."""
        self.free_outputs = outputs // 2 if model["free_log_std"] else 0
        """The number of trailing outputs that are free parameters."""
        has_channels = isinstance(space, spaces.Box) and len(space.shape) == 3
        if has_channels and (model["conv_filters"] or min(space.shape[:2]) >= _IMAGE_SIDE_MIN):
            self.image = space.shape
            body = _convolutions(space.shape, model["conv_filters"] or _FILTERS, model["conv_activation"])
        elif model["conv_filters"]:
            raise ValueError(f"conv_filters need observations of the shape (height, width, channels), not {space}")
        else:
            body = _dense(spaces.flatdim(space), model["fcnet_hiddens"], model["fcnet_activation"])
        features = body[-1].outputs if body else spaces.flatdim(space)
        head = _dense(features, model["head_fcnet_hiddens"], model["head_fcnet_activation"])
        width = head[-1].outputs if head else features
        trunk, own = (body, head) if model["vf_share_layers"] else ([], body + head)
        self.stacks = {
            "trunk": trunk,
            # all actions are about equally likely at first
            "pi": [*own, Layer(width, outputs - self.free_outputs, gain=0.01)],
            "vf": [*own, Layer(width, 1, gain=0.01)] if has_value else [],
        }

    def initial_weights(self, rng: np.random.Generator) -> dict[str, Array]:
        """Draws weights, with the names, shapes and order that torch gives them."""
        weights: dict[str, Array] = {"log_std": np.zeros(self.free_outputs, np.float32)} if self.free_outputs else {}
        for stack, layers in self.stacks.items():
            for i, layer in enumerate(layers):
                matrix = rng.standard_normal((layer.outputs, layer.inputs * math.prod(layer.kernel)), np.float32)
                matrix *= layer.gain / np.linalg.norm(matrix, axis=1, keepdims=True)
                weights[f"{stack}.{i}.weight"] = matrix.reshape(layer.outputs, layer.inputs, *layer.kernel)
                bias = weights[f"{stack}.{i}.bias"] = np.zeros(layer.outputs, np.float32)
                # Without biases the outputs of rectifiers grow with the size of the observation, and DQN learns to seek
                # extreme states.
                if layer.activation not in ("tanh", "linear"):
                    bias += rng.uniform(-1, 1, layer.outputs) / math.sqrt(matrix.shape[1])
        return weights


def _activation(name: str | None) -> str:
    name = str(name or "linear").lower().replace("swish", "silu")
    check_choice("an activation", name, "tanh", "relu", "elu", "silu", "linear")
    return name


def _dense(inputs: int, sizes: Sequence[int], activation: str | None) -> list[Layer]:
    if np.ndim(sizes) != 1:
        raise ValueError(f"the sizes of layers must be a list, such as [64, 64], not {sizes!r}")
    widths = [inputs, *(whole("the size of a layer", size, 1) for size in sizes)]
    return [Layer(widths[i], widths[i + 1], _activation(activation)) for i in range(len(sizes))]


def _pair(size: int | Sequence[int]) -> tuple[int, ...]:
    """Returns a size for each side of an image."""
    return tuple(np.broadcast_to(size, 2).tolist())


def _convolutions(image: Sequence[int], filters: Sequence[Sequence[int]], activation: str | None) -> list[Layer]:
    """Returns convolutions, each padded by half its kernel, and a dense layer that reads the last."""
    *sides, channels = image
    layers = []
    for described in filters:
        if len(described) != 3:
            raise ValueError(f"each entry of conv_filters must be [channels, kernel, stride], not {described!r}")
        kernel, stride = (_pair(size) for size in described[1:])
        layers.append(Layer(channels, described[0], _activation(activation), kernel=kernel, stride=stride))
        channels = described[0]
        sides = [(side - k % 2) // s + 1 for side, k, s in zip(sides, kernel, stride, strict=True)]
    return layers + _dense(channels * math.prod(sides), [_IMAGE_FEATURES], activation)
