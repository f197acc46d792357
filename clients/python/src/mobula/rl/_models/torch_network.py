"""Networks in torch: the user's own, and the built-in one when it has convolutions or is on a GPU."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np
import torch
from gymnasium import spaces
from torch import Tensor, nn

from mobula.rl._models.network import Layout
from mobula.rl._models.observations import columns
from mobula.rl._types import Array, Space

Run = Callable[[Tensor, bool], tuple[Tensor, Tensor | None]]
"""Returns the outputs for rows of observations and, if the flag asks for them, their values."""


class TorchNetwork:
    """A Network around a module, whose parameters and buffers become views of one vector."""

    def __init__(self, module: nn.Module, run: Run, *, has_value: bool, on_gpu: bool) -> None:
        if on_gpu and not torch.cuda.is_available():
            raise ValueError("num_gpus asks for a GPU, and torch finds none")
        self._device = "cuda" if on_gpu else "cpu"
        self.module, self._run, self._has_value = module.to(self._device, torch.float32), run, has_value
        named = {name: tensor for name, tensor in (*module.named_parameters(), *module.named_buffers()) if tensor.is_floating_point()}
        self.shapes = {name: tuple(tensor.shape) for name, tensor in named.items()}
        self._tensors = list(named.values())
        self._vector = torch.cat([tensor.detach().flatten() for tensor in self._tensors])
        nn.utils.vector_to_parameters(self._vector, self._tensors)
        self._host = self._vector.cpu()  # without a GPU the same tensor, and copies between the two do nothing
        self.weights = self._host.numpy()

    def infer(self, rows: Array) -> Array:
        with torch.no_grad():
            return self._call(rows, training=False)[0].cpu().numpy()

    def forward(self, rows: Array) -> tuple[Array, Array]:
        with torch.enable_grad():
            outputs, values = self._call(rows, training=True)
            self._results = outputs, outputs.new_zeros(len(rows)) if values is None else values.reshape(len(rows))
        self._host.copy_(self._vector)  # buffers, such as those of batch normalisation, may have changed
        return outputs.numpy(force=True), self._results[1].numpy(force=True)

    def backward(self, by_outputs: Array, by_values: Array) -> Array:
        self.module.zero_grad()
        outputs, values = self._results
        with torch.enable_grad():
            ((outputs * outputs.new_tensor(by_outputs)).sum() + (values * values.new_tensor(by_values)).sum()).backward()
        return torch.cat([(torch.zeros_like(tensor) if tensor.grad is None else tensor.grad).flatten() for tensor in self._tensors]).cpu().numpy()

    def as_torch(self) -> nn.Module:
        return self.module

    def _call(self, rows: Array, training: bool) -> tuple[Tensor, Tensor | None]:
        self._vector.copy_(self._host)
        if self.module.training != training:
            self.module.train(training)
        return self._run(torch.tensor(rows, device=self._device), training and self._has_value)


class BuiltIn(nn.Module):
    """The network of a Layout. Its weights are in the order of DenseNetwork's, so that one can learn and the other play."""

    def __init__(self, layout: Layout, rng: np.random.Generator, scale: float = 1.0) -> None:
        super().__init__()
        self._layout, self._scale = layout, scale
        self.log_std = nn.Parameter(torch.zeros(layout.free_outputs)) if layout.free_outputs else None
        for stack, layers in layout.stacks.items():
            modules = nn.ModuleList()
            for layer in layers:
                window: Any = (layer.kernel, layer.stride, [side // 2 for side in layer.kernel])
                modules.append(nn.Conv2d(layer.inputs, layer.outputs, *window) if layer.kernel else nn.Linear(layer.inputs, layer.outputs))
            self.add_module(stack, modules)
        self.load_state_dict({name: torch.from_numpy(part) for name, part in layout.initial_weights(rng).items()})

    @classmethod
    def over(cls, layout: Layout, weights: Array) -> BuiltIn:
        """Returns a module whose parameters are views of a vector."""
        module = cls(layout, np.random.default_rng())
        nn.utils.vector_to_parameters(torch.from_numpy(weights), module.parameters())
        return module

    def forward(self, rows: Tensor, with_values: bool = False) -> tuple[Tensor, Tensor | None]:
        if self._layout.image:
            rows = rows.reshape(-1, *self._layout.image).permute(0, 3, 1, 2) * self._scale
        features = self._through("trunk", rows)
        outputs = self._through("pi", features)
        if self.log_std is not None:
            outputs = torch.hstack([outputs, self.log_std.expand(len(rows), -1)])
        return outputs, self._through("vf", features)[:, 0] if with_values else None

    def _through(self, stack: str, x: Tensor) -> Tensor:
        for layer, module in zip(self._layout.stacks[stack], getattr(self, stack), strict=True):
            x = module(x if layer.kernel else x.flatten(1))
            if layer.activation != "linear":
                x = getattr(nn.functional, layer.activation)(x)
        return x


def structured(space: Space, rows: Tensor) -> Any:
    """Returns rows of observations in the structure of their space. Discrete parts stay one-hot."""
    if isinstance(space, spaces.Dict | spaces.Tuple):
        parts = {key: structured(space[key], rows[:, place]) for key, place in columns(space).items()}
        return parts if isinstance(space, spaces.Dict) else tuple(parts.values())
    return rows.reshape(-1, *space.shape) if isinstance(space, spaces.Box) else rows
