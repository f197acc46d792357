"""Networks in torch, written as programs for RLlib write them."""

import numpy as np
import pytest
import torch
from gymnasium import spaces
from rl_worlds import ALGORITHMS, Guess, guesses, small, train_until
from torch import nn

from mobula import rl
from mobula.ray.rllib.core.columns import Columns
from mobula.ray.rllib.core.rl_module.apis import ValueFunctionAPI
from mobula.ray.rllib.core.rl_module.torch import TorchRLModule
from mobula.ray.rllib.models import ModelCatalog
from mobula.ray.rllib.models.torch.fcnet import FullyConnectedNetwork
from mobula.ray.rllib.models.torch.torch_modelv2 import TorchModelV2
from mobula.ray.rllib.utils.annotations import override
from mobula.ray.rllib.utils.numpy import convert_to_numpy, softmax


class Module(TorchRLModule, ValueFunctionAPI):
    @override(TorchRLModule)
    def setup(self):
        self.body = nn.Sequential(nn.Linear(2, 8), nn.LayerNorm(8))
        self.pi, self.vf = nn.Linear(8, self.model_config["outputs"]), nn.Linear(8, 1)

    def _forward(self, batch, **kwargs):
        embeddings = self.body(batch[Columns.OBS])
        return {Columns.ACTION_DIST_INPUTS: self.pi(embeddings), Columns.EMBEDDINGS: embeddings}

    def compute_values(self, batch, embeddings=None):
        return self.vf(embeddings).squeeze(-1)


class Model(TorchModelV2, nn.Module):
    def __init__(self, obs_space, action_space, num_outputs, model_config, name, key):
        TorchModelV2.__init__(self, obs_space, action_space, num_outputs, model_config, name)
        nn.Module.__init__(self)
        self.key = key
        self.inner = FullyConnectedNetwork(obs_space.original_space[key], action_space, num_outputs, model_config, name)

    def forward(self, input_dict, state, seq_lens):
        return self.inner({"obs": input_dict["obs"][self.key]})

    def value_function(self):
        return self.inner.value_function()


@pytest.mark.parametrize("name", ALGORITHMS)
def test_a_module_learns_and_is_restored(name, tmp_path):
    spec = rl.RLModuleSpec(module_class=Module, model_config={"outputs": 2})
    algorithm = small(name, Guess, rl_module_spec=spec, env_to_module_connector=rl.FlattenObservations).build()
    algorithm.get_policy().model.pi.weight.data.zero_()  # or it might guess right by luck
    train_until(algorithm, lambda _: guesses(algorithm))
    assert guesses(rl.Algorithm.from_checkpoint(algorithm.save(tmp_path)))


@pytest.mark.long
def test_an_older_model_learns_with_a_runner_in_an_actor(node):
    ModelCatalog.register_custom_model("mine", Model)
    world = {
        "space": spaces.Dict(a=spaces.Discrete(3), b=spaces.Box(-1, 1)),
        "signs": [{"a": 0, "b": [-1]}, {"a": 0, "b": [1]}],
    }
    algorithm = small(
        env=Guess,
        env_config=world,
        num_env_runners=1,
        model={"custom_model": "mine", "custom_model_config": {"key": "b"}},
    ).build()
    train_until(algorithm, lambda result: result["episode_reward_mean"] > 0.9)
    algorithm.stop()
    batch = {"obs": {"a": torch.tensor([0, 0]), "b": torch.tensor([[-1.0], [1.0]])}}
    assert algorithm.get_module().forward_inference(batch)["actions"].tolist() == [0, 1]


@pytest.mark.long
@pytest.mark.parametrize(("shape", "filters"), [((32, 35, 1), None), ((5, 6, 3), [[4, [3, 2], 2]])])
def test_images_are_read_by_convolutions(shape, filters):
    signs = np.zeros((2, *shape), np.uint8)
    signs[0, :2] = signs[1, :, :2] = 255
    world = {"space": spaces.Box(0, 255, shape, np.uint8), "signs": signs}
    algorithm = small(
        env=Guess, env_config=world, lr=1e-3, num_envs_per_env_runner=20, model={"conv_filters": filters}
    ).build()
    assert isinstance(algorithm.get_policy().model.pi[0], nn.Conv2d)
    train_until(algorithm, lambda result: result["episode_reward_mean"] > 0.8)


def test_a_network_in_numpy_can_be_read_and_written_through_torch():
    source = small(seed=1).build()
    algorithm = small().build()
    algorithm.get_policy().model.load_state_dict(source.get_module().state_dict())
    np.testing.assert_equal(algorithm.get_weights(), source.get_weights())
    assert sum(part.numel() for part in algorithm.get_module().parameters()) == 2 * 5 * 16 + 3 * 17


def test_a_wrong_number_of_outputs_is_said():
    with pytest.raises(ValueError, match=r"Module gives the shape \(2, 5\)"):
        small(
            env=Guess,
            rl_module_spec=rl.RLModuleSpec(Module, model_config={"outputs": 5}),
            env_to_module_connector=rl.FlattenObservations,
        ).build()


@pytest.mark.parametrize(("env", "stretch"), [("CartPole-v1", 1), ("Pendulum-v1", 2)])
def test_programs_may_choose_actions_themselves(env, stretch):
    module = small(env=env).build().get_module()
    result = module.forward_inference({"obs": torch.ones(3, *module.observation_space.shape)})
    distribution = module.get_inference_action_dist_cls().from_logits(result["action_dist_inputs"])
    torch.testing.assert_close(stretch * distribution.to_deterministic().sample(), result["actions"])
    np.testing.assert_allclose(
        softmax(convert_to_numpy(result)["action_dist_inputs"]),
        result["action_dist_inputs"].softmax(1).numpy(),
        atol=1e-6,
    )
