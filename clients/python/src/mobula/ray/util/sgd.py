"""Ray's former ``ray.util.sgd``: the names of ``mobula.train.sgd`` by Ray's paths."""

from typing import TYPE_CHECKING

from mobula.ray import _library

if TYPE_CHECKING:
    from mobula.train.sgd import *  # noqa: F403

_library.declare(
    __name__,
    {
        "": "mobula.train.sgd",
        "torch torch.torch_trainer torch.training_operator utils": "mobula.train.sgd",
        "torch.examples.train_example torch.resnet": "mobula.train.sgd.samples",
    },
)
