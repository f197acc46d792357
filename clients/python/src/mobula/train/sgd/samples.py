"""The dataset and the model that introductions to RaySGD import from it."""

from __future__ import annotations

import torch
from torch import nn
from torch.utils.data import TensorDataset

__all__ = ["LinearDataset", "ResNet18"]


class LinearDataset(TensorDataset):
    """Points of the line y = a * x + b, for x from 0 to 10."""

    def __init__(self, a: float, b: float, size: int = 1000) -> None:
        x = torch.arange(size).unsqueeze(1) * (10 / size)
        super().__init__(x, a * x + b)


def _convolution(inputs: int, outputs: int, kernel: int, stride: int = 1) -> nn.Module:
    return nn.Sequential(nn.Conv2d(inputs, outputs, kernel, stride, kernel // 2, bias=False), nn.BatchNorm2d(outputs))


class _Residual(nn.Module):
    """Two convolutions and a shortcut. A block that doubles the channels halves the picture."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        stride = outputs // inputs
        self.body = nn.Sequential(
            _convolution(inputs, outputs, 3, stride), nn.ReLU(), _convolution(outputs, outputs, 3)
        )
        self.shortcut = nn.Identity() if stride == 1 else _convolution(inputs, outputs, 1, stride)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return torch.relu(self.body(x) + self.shortcut(x))


def ResNet18(config: object = None) -> nn.Module:
    """Returns a residual network of 18 layers for small colour pictures of ten classes.

    It serves as a model_creator.
    """
    widths = [64, 64, 64, 128, 128, 256, 256, 512, 512]
    blocks = map(_Residual, widths, widths[1:])
    return nn.Sequential(
        _convolution(3, 64, 3), nn.ReLU(), *blocks, nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(512, 10)
    )
