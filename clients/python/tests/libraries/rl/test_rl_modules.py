"""The methods, inputs and state of the user's own networks."""

import numpy as np
import pytest
import torch
from gymnasium import spaces
from rl_modules import Linear, OldLinear, Stateful
from rl_worlds import ALGORITHMS, Guess, small
from torch import nn

from mobula import rl
from mobula.ray.rllib.core.distribution.torch.torch_distribution import TorchCategorical

ONES = {"obs": torch.ones(1, 4)}


def build(module, name="PPO", **settings):
    sizes = {"timesteps_per_iteration": 60} if name == "DQN" else {"train_batch_size": 40}
    return small(name, rl_module_spec=rl.RLModuleSpec(module), **sizes).training(**settings).build()


def marked(mark):
    """Returns a forward method whose outputs show that it ran."""
    return lambda self, batch, **_: {"action_dist_inputs": self.pi(batch["obs"]) * 0 + mark}


@pytest.mark.parametrize(
    ("methods", "expected"),
    [
        ("_forward", [0, 0, 0]),
        ("_forward_inference _forward_exploration _forward_train", [0, 1, 2]),
        ("forward_inference forward_exploration forward_train", [0, 1, 2]),
        ("_forward _forward_inference", [1, 0, 0]),
        ("_forward _forward_exploration", [0, 1, 0]),
        ("_forward_inference _forward_train", [0, 0, 1]),
        ("_forward_exploration _forward_train", [0, 0, 1]),
    ],
)
def test_each_mode_runs_its_own_forward_method(methods, expected):
    base = {"setup": Linear.setup, "compute_values": Linear.compute_values}
    module = type(
        "Marked", (Linear.__base__,), base | {method: marked(mark) for mark, method in enumerate(methods.split())}
    )
    view = build(module).get_module()
    outputs = [view.forward_inference(ONES)["action_dist_inputs"], view.forward_exploration(ONES)["action_dist_inputs"]]
    assert [float(each[0, 0]) for each in (*outputs, view.policy.forward(np.ones((1, 4)))[0])] == expected


@pytest.mark.parametrize("with_outputs", [False, True])
def test_the_actions_of_inference_reach_the_environment(with_outputs):
    class Chooses(Linear):
        def _forward_inference(self, batch):
            return {"actions": (batch["obs"][:, 0] > 0).long(), **(self._forward(batch) if with_outputs else {})}

    world = {"space": spaces.Box(-1, 1, (4,)), "signs": [-np.ones(4), np.ones(4)]}
    algorithm = build(Chooses, env=Guess, env_config=world, evaluation_config={"explore": False})
    algorithm.get_policy().network.weights[:] = 0
    assert algorithm.evaluate()["episode_reward_min"] == 1


def test_the_actions_of_exploration_are_refused_but_the_checkpoint_opens(tmp_path):
    class Shielded(Linear):
        def _forward_exploration(self, batch):
            return {"actions": torch.zeros(len(batch["obs"])), **self._forward(batch)}

    algorithm = rl.Algorithm.from_checkpoint(build(Shielded).save(tmp_path))
    assert algorithm.compute_single_action(np.ones(4), explore=False) in (0, 1)
    with pytest.raises(ValueError, match=r'"actions" that Shielded returns.*--libraries=ray'):
        algorithm.train()


def test_layers_that_dqn_would_not_add_to_a_module_are_refused():
    with pytest.raises(ValueError, match=r"hiddens with a network of your own.*--libraries=ray"):
        build(Linear, "DQN", hiddens=[8]).train()


def test_the_usual_distribution_and_an_empty_state_are_accepted():
    usual = {
        "action_dist_cls": TorchCategorical,
        "get_train_action_dist_cls": lambda self: TorchCategorical,
        "get_initial_state": lambda self: {},
    }
    assert build(type("Usual", (Linear,), usual)).train()["timesteps_total"] == 40


def test_a_model_with_a_loss_of_its_own_acts_but_does_not_train():
    algorithm = small(
        model={"custom_model": type("Extra", (OldLinear,), {"custom_loss": lambda self, loss, inputs: loss})}
    ).build()
    assert algorithm.compute_single_action(np.ones(4)) in (0, 1)
    for _ in range(2):
        with pytest.raises(ValueError, match=r"custom_loss of Extra.*--libraries=ray"):
            algorithm.train()


SPACE = spaces.Dict(
    a=spaces.Discrete(3, start=-1),
    b=spaces.Tuple([spaces.MultiDiscrete([[2, 3]], start=[[0, 5]]), spaces.Box(-9, 9, (1, 2))]),
)
SIGNS = [{"a": -1, "b": ([[1, 7]], [[0.5, 2]])}, {"a": -1, "b": ([[1, 5]], [[1.5, 4]])}]


def seen_by_a_module(**settings):
    class Recording(Linear):
        def _forward(self, batch):
            self.seen = batch["obs"]
            return {
                "action_dist_inputs": self.pi(
                    torch.zeros(len(self.seen if torch.is_tensor(self.seen) else self.seen["a"]), 4)
                )
            }

        def compute_values(self, batch, embeddings=None):
            return self._forward(batch)["action_dist_inputs"][:, 0]

    algorithm = build(Recording, env=Guess, env_config={"space": SPACE, "signs": SIGNS}, **settings)
    algorithm.train()
    algorithm.compute_single_action(SIGNS[0])
    return algorithm.get_policy().model


@pytest.mark.parametrize("observation_filter", ["NoFilter", "MeanStdFilter"])
def test_a_module_gets_discrete_observations_as_integers(observation_filter):
    module = seen_by_a_module(observation_filter=observation_filter)
    (choices, box) = module.seen["b"]
    choice = module.seen["a"]
    assert (module.observation_space, choice.dtype, choice.tolist(), choices.tolist()) == (
        SPACE,
        torch.int64,
        [-1],
        [[[1, 7]]],
    )
    assert (box.tolist() == [[[0.5, 2]]]) == (observation_filter == "NoFilter")


def test_flattening_gives_a_module_one_vector():
    module = seen_by_a_module(env_to_module_connector=lambda env, spaces, device: rl.FlattenObservations())
    assert (module.observation_space.shape, module.seen.tolist()) == ((10,), [[1, 0, 0, 0, 1, 0, 0, 1, 0.5, 2]])


def test_flattened_images_are_read_by_dense_layers():
    config = small(env=None, observation_space=spaces.Box(0, 1, (32, 32, 1)), action_space=spaces.Discrete(2))
    assert config.env_runners(env_to_module_connector=rl.FlattenObservations).build().get_policy().network.shapes[
        "pi.0.weight"
    ] == (16, 1024)


def test_a_module_that_needs_one_hot_observations_gets_them_with_a_warning(caplog):
    algorithm = build(Linear, env=Guess, env_config={"space": spaces.Discrete(4)})
    assert algorithm.train()["timesteps_total"] == 40
    assert caplog.text.count("Linear fails with discrete observations as integers") == 1


def buffers(policy):
    return {name: tensor.tolist() for name, tensor in policy.model.named_buffers()}


@pytest.mark.long
@pytest.mark.parametrize(
    "name", ["PPO", "A3C", *(pytest.param(name, marks=pytest.mark.long) for name in ("DQN", "ES"))]
)
def test_runners_have_all_buffers(node, name):
    algorithm = build(Stateful, name, num_env_runners=1)
    try:
        algorithm.train()
        here, there = algorithm.env_runner_group.foreach_env_runner(
            lambda runner: {k: v.tolist() for k, v in runner.get_policy().model.named_buffers()}
        )
    finally:
        algorithm.stop()
    assert here == there
    assert (here["calls"] > 2**40 and any(here["centre"]) and "last" in here) == (name != "ES"), (
        "only ES never computes a loss"
    )


def test_the_target_network_has_all_buffers():
    learner = (algorithm := build(Stateful, "DQN", target_network_update_freq=0))._learners["default_policy"]
    algorithm.train()
    assert buffers(learner.target) == buffers(learner.policy)


def test_weights_of_a_network_with_other_buffers_are_refused():
    with pytest.raises(ValueError, match="this one has no picked"):
        (policy := build(Linear).get_policy()).set_weights(policy.get_weights() | {"picked": np.arange(3)})


@pytest.mark.parametrize("name", ALGORITHMS)
def test_frozen_parameters_and_constant_buffers_do_not_change(name):
    class Frozen(Linear):
        def setup(self):
            super().setup()
            self.register_buffer("scale", torch.ones(1))
            self.gain = nn.Parameter(torch.ones(1))

        def _forward(self, batch):
            assert self.scale == 1 and (self.gain.requires_grad or self.gain == self.frozen_at)
            return {"action_dist_inputs": self.pi(batch["obs"]) * self.gain}

    algorithm = build(Frozen, name)
    algorithm.train()
    module = algorithm.get_policy().model
    module.frozen_at = module.gain.requires_grad_(False).item()
    algorithm.train()
    assert 1 != module.frozen_at == algorithm.get_policy().get_weights()["gain"]


def test_a_parameter_whose_data_is_replaced_still_learns():
    class Clamped(Linear):
        def _forward_train(self, batch):
            self.pi.weight.data = self.pi.weight.data.clamp(-9, 9)
            return self._forward(batch)

    plain = build(Linear)
    clamped = build(Clamped)
    for algorithm in (plain, clamped):
        algorithm.train()
    np.testing.assert_equal(clamped.get_weights(), plain.get_weights())
    clamped.get_policy().model.pi.bias.data = torch.ones(2)
    assert clamped.get_policy().get_weights()["pi.bias"].tolist() == [1, 1]


def test_a_module_whose_value_function_needs_one_hot_observations_gets_them():
    class Asymmetric(Linear):
        def _forward(self, batch):
            return super()._forward({"obs": batch["obs"]["own"]})

        def compute_values(self, batch, embeddings=None):
            return super().compute_values({"obs": batch["obs"]["other"]})

    world = {
        "space": spaces.Dict(own=spaces.Box(-1, 1, (4,)), other=spaces.Discrete(4)),
        "signs": [{"own": np.ones(4), "other": 3}] * 2,
    }
    assert build(Asymmetric, env=Guess, env_config=world).train()["timesteps_total"] == 40


@pytest.mark.parametrize("dueling", [False, True])
def test_the_user_is_told_that_dqn_adds_no_dueling_head_to_a_module(caplog, dueling):
    build(Linear, "DQN", dueling=dueling).train()
    assert caplog.text.count("dueling adds no head") == dueling
