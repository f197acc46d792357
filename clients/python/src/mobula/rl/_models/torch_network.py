"""Networks in torch: the user's own, and the built-in one when it has convolutions or is on a GPU."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Mapping
from typing import Any

import numpy as np
import torch
from gymnasium import spaces
from torch import Tensor, nn

from mobula._library_api.ray_options import unsupported
from mobula.rl._models.network import Layout
from mobula.rl._models.observations import columns, has_large_integers
from mobula.rl._settings import refuse_hooks
from mobula.rl._types import Array, Space

Run = Callable[[Tensor, bool], tuple[Tensor, Tensor | None]]
"""Returns the outputs for rows of observations and, if the flag asks for them, their values."""
Act = Callable[[Tensor, bool], tuple[Tensor, Tensor | None]]
"""Returns the outputs for rows of observations, and the actions if the module chooses them.

The flag asks for exploration.
"""


class TorchNetwork:
    """A Network around a module, whose parameters become views of one vector.

    Buffers stay in the module, which may replace them.
    """

    input_dtype: type = np.float32

    def __init__(self, module: nn.Module, run: Run, act: Act | None = None, *, has_value: bool, on_gpu: bool) -> None:
        if on_gpu and not torch.cuda.is_available():
            raise ValueError("num_gpus asks for a GPU, and torch finds none")
        self._device = "cuda" if on_gpu else "cpu"
        self.module = module.to(self._device, torch.float32)
        self._run = run
        self._has_value = has_value
        self._act = act or (lambda rows, explore: run(rows, False))
        named = {name: tensor for name, tensor in module.named_parameters() if tensor.is_floating_point()}
        self.shapes = {name: tuple(tensor.shape) for name, tensor in named.items()}
        self._tensors = list(named.values())
        self._vector = torch.cat(
            [torch.zeros(0, device=self._device), *(tensor.detach().flatten() for tensor in self._tensors)]
        )
        self._places = [
            slice(*ends)
            for ends in itertools.pairwise(itertools.accumulate(map(torch.numel, self._tensors), initial=0))
        ]
        nn.utils.vector_to_parameters(self._vector, self._tensors)
        self._addresses = [tensor.data_ptr() for tensor in self._tensors]
        self._host = self._vector.cpu()  # Without a GPU, both are the same tensor, and copies between them do nothing.
        self._weights: Array = self._host.numpy()

    @property
    def weights(self) -> Array:
        self._relink()
        return self._weights

    def _relink(self) -> None:
        """Makes a parameter a view of the vector again after the program has assigned to its ``data``."""
        for tensor, place, address in zip(self._tensors, self._places, self._addresses, strict=True):
            if tensor.data_ptr() != address:
                self._host[place] = self._vector[place].copy_(tensor.detach().flatten())
                tensor.data = self._vector[place].view_as(tensor)

    def frozen(self) -> list[slice]:
        return [place for tensor, place in zip(self._tensors, self._places, strict=True) if not tensor.requires_grad]

    def _buffers(self) -> dict[str, Tensor]:
        integer_parameters = {
            name: tensor for name, tensor in self.module.named_parameters() if not tensor.is_floating_point()
        }
        return dict(self.module.named_buffers()) | integer_parameters

    def get_buffers(self) -> dict[str, Array]:
        return {name: tensor.numpy(force=True).copy() for name, tensor in self._buffers().items()}

    def set_buffers(self, buffers: Mapping[str, Array]) -> None:
        if not buffers:
            return
        present = self._buffers()
        modules = dict(self.module.named_modules())
        places = {name: (modules.get(name.rpartition(".")[0]), name.rpartition(".")[2]) for name in buffers}
        # A buffer that was registered as None is not among those present.
        if unknown := [
            name
            for name, (owner, key) in places.items()
            if name not in present and key not in getattr(owner, "_buffers", ())
        ]:
            raise ValueError(f"the weights belong to another network: this one has no {', '.join(unknown)}")
        for name, array in buffers.items():
            new = torch.tensor(np.asarray(array), device=self._device)
            old = present.get(name)
            if old is not None and old.shape == new.shape and old.is_contiguous() and not old.requires_grad:
                old.copy_(new)  # in place, because layers may share a buffer
            else:
                setattr(*places[name], new)

    def infer(self, rows: Array) -> Array:
        return self.act(rows, explore=False)[0]

    def act(self, rows: Array, explore: bool) -> tuple[Array, Array | None]:
        with torch.no_grad():
            outputs, actions = self._act(self._prepare(rows, training=False), explore)
        return outputs.numpy(force=True), None if actions is None else actions.numpy(force=True)

    def forward(self, rows: Array) -> tuple[Array, Array]:
        with torch.enable_grad():
            outputs, values = self._run(self._prepare(rows, training=True), self._has_value)
            self._results = outputs, outputs.new_zeros(len(rows)) if values is None else values.reshape(len(rows))
        self._host.copy_(self._vector)  # the module may have changed its parameters
        return outputs.numpy(force=True), self._results[1].numpy(force=True)

    def backward(self, by_outputs: Array, by_values: Array) -> Array:
        self.module.zero_grad()
        outputs, values = self._results
        with torch.enable_grad():
            (
                (outputs * outputs.new_tensor(by_outputs)).sum() + (values * values.new_tensor(by_values)).sum()
            ).backward()
        return (
            torch.cat(
                [
                    (torch.zeros_like(tensor) if tensor.grad is None else tensor.grad).flatten()
                    for tensor in self._tensors
                ]
            )
            .cpu()
            .numpy()
        )

    def as_torch(self) -> nn.Module:
        return self.module

    def _prepare(self, rows: Array, training: bool) -> Tensor:
        self._relink()
        self._vector.copy_(self._host)
        if self.module.training != training:
            self.module.train(training)
        return torch.tensor(rows, device=self._device)


class BuiltIn(nn.Module):
    """The network of a Layout.

    Its weights have the same order as in DenseNetwork, so learners and runners may use different classes.
    """

    def __init__(self, layout: Layout, rng: np.random.Generator, scale: float = 1.0) -> None:
        super().__init__()
        self._layout = layout
        self._scale = scale
        self.log_std = nn.Parameter(torch.zeros(layout.free_outputs)) if layout.free_outputs else None
        for stack, layers in layout.stacks.items():
            modules = nn.ModuleList()
            for layer in layers:
                window: Any = (layer.kernel, layer.stride, [side // 2 for side in layer.kernel])
                modules.append(
                    nn.Conv2d(layer.inputs, layer.outputs, *window)
                    if layer.kernel
                    else nn.Linear(layer.inputs, layer.outputs)
                )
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


def check_trainable(module: Any) -> None:
    """Raises ValueError for a network of the user's that has methods that training would not call."""
    refuse_hooks(type(module), module._mobula_uncalled)
    if any(type(part).get_extra_state is not nn.Module.get_extra_state for part in module.modules()):
        raise unsupported(
            f"get_extra_state in {type(module).__name__}",
            "keep that state in buffers, which reach the runners and the checkpoints",
        )


def structured(space: Space, rows: Tensor, one_hot: bool) -> Any:
    """Returns rows of observations in the structure of their space.

    Discrete parts stay one-hot, or become integers again.

    If the rows are float64, the Boxes of large integers become int64. Raises ValueError for an integer that float64 may
    have rounded.
    """
    if isinstance(space, spaces.Dict | spaces.Tuple):
        parts = {key: structured(space[key], rows[:, place], one_hot) for key, place in columns(space).items()}
        return parts if isinstance(space, spaces.Dict) else tuple(parts.values())
    if rows.dtype == torch.float64 and has_large_integers(space):
        if (rows.abs() >= 2**53).any():
            raise unsupported(
                "integers of 2**53 or more in observations", "split them into smaller integers, or use a Box of floats"
            )
        return rows.long().reshape(-1, *space.shape)
    rows = rows.float()
    if isinstance(space, spaces.Box) or (isinstance(space, spaces.MultiBinary) and not one_hot):
        return rows.reshape(-1, *space.shape)
    if one_hot or not isinstance(space, spaces.Discrete | spaces.MultiDiscrete):
        return rows
    sizes = np.ravel(space.n if isinstance(space, spaces.Discrete) else space.nvec).tolist()
    choices = torch.stack([part.argmax(1) for part in rows.split(sizes, dim=1)], dim=1)
    return choices.reshape(-1, *space.shape) + choices.new_tensor(np.asarray(space.start, np.int64))
