"""Hyperparameter search."""

from mobula.air import PlacementGroupFactory
from mobula.tune._trainable import Trainable

__all__ = ["PlacementGroupFactory", "Trainable"]
