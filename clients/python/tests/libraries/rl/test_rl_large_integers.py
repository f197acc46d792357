"""A user's module gets the very integers that the environment gave."""

import pickle

import numpy as np
import pytest
import torch
from gymnasium import spaces

from mobula.rl._models.blueprint import Blueprint
from mobula.rl._models.module import RLModule
from mobula.rl._models.policy import Policy
from mobula.rl.torch import TorchRLModule


class Recorder(TorchRLModule):
    def setup(self):
        self.layer = torch.nn.Linear(2, 2)

    def _forward(self, batch):
        self.seen = batch["obs"]
        return {"action_dist_inputs": self.layer(batch["obs"][self.model_config["reads"]])}


def policy_for(ids, reads="small"):
    space = spaces.Dict(
        {"ids": ids, "small": spaces.Box(0, 9, (2,), np.int64), "price": spaces.Box(0, 1), "kind": spaces.Discrete(3)},
        seed=0,
    )
    return Policy(
        Blueprint(
            kind="q",
            observation_space=space,
            action_space=spaces.Discrete(2),
            model={"reads": reads},
            model_class=Recorder,
            input_form="raw",
        )
    )


@pytest.mark.parametrize(
    ("low", "high", "dtype"), [(0, 2**52, np.int64), (-(2**30), 0, np.int32), (0, 2**31, np.uint32)]
)
def test_large_integers_are_exact_in_acting_learning_and_inference(low, high, dtype):
    policy = pickle.loads(pickle.dumps(policy_for(spaces.Box(low, high, (2, 3), dtype))))
    for use in (
        policy.compute_single_action,
        lambda obs: policy.forward(policy.encoder.encode_batch([obs])),
        lambda obs: RLModule(policy).forward_inference({"obs": {key: np.array([part]) for key, part in obs.items()}}),
    ):
        use(given := policy.observation_space.sample())
        assert {key: part[0].tolist() for key, part in policy.model.seen.items()} == {
            key: part.tolist() for key, part in given.items()
        }


def test_an_integer_that_would_be_rounded_is_refused():
    policy = policy_for(spaces.Box(2**60, 2**61, (2,), np.int64))
    with pytest.raises(ValueError, match=r"2\*\*53"):
        policy.compute_single_action(policy.observation_space.sample())


def test_a_module_that_needs_floats_gets_them_with_a_warning(caplog):
    policy = policy_for(spaces.Box(0, 2**40, (2,), np.int64), reads="ids")
    policy.compute_single_action(policy.observation_space.sample())
    assert policy.model.seen["ids"].dtype == torch.float32 and "rounds integers" in caplog.text
