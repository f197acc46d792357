"""Wrote checkpoint_format_1_module when it was run with commit 688c983.

Later versions write another format: do not run it again.

The classes are pickled by the name of this module, so that the checkpoint holds no code and no paths.
"""

import gymnasium
import torch
from gymnasium import spaces

from mobula import rl
from mobula.rl.torch import TorchRLModule


class Signs(rl.MultiAgentEnv):
    """Pays each agent for naming the sign that it was shown."""

    possible_agents = ("a", "b")
    observation_space = spaces.Dict(sign=spaces.Discrete(2))
    action_space = spaces.Discrete(2)

    def reset(self, *, seed=None, options=None):
        gymnasium.Env.reset(self, seed=seed)
        self.shown = {agent: self.np_random.integers(2) for agent in self.possible_agents}
        return {agent: {"sign": sign} for agent, sign in self.shown.items()}, {}

    def step(self, actions):
        return (
            {},
            {agent: float(action == self.shown[agent]) for agent, action in actions.items()},
            {"__all__": True},
            {},
            {},
        )


class Normalized(TorchRLModule):
    """Has buffers of floats and of integers.

    It expects a Dict whose Discrete part is one-hot, which is what that version gave it.
    """

    def setup(self):
        self.layers = torch.nn.Sequential(torch.nn.Linear(2, 4), torch.nn.BatchNorm1d(4), torch.nn.Linear(4, 2))

    def _forward(self, batch):
        return {"action_dist_inputs": self.layers(batch["obs"]["sign"])}


def policy_of(agent):
    return agent


def flatten(env):
    return rl.FlattenObservations()


def write(directory):
    specs = rl.MultiRLModuleSpec(
        rl_module_specs={
            "a": rl.RLModuleSpec(Normalized),
            "b": rl.RLModuleSpec(model_config=rl.DefaultModelConfig(fcnet_hiddens=[4])),
        }
    )
    config = rl.DQNConfig(env=Signs, seed=0, lr=0.01, hiddens=[], rl_module_spec=specs, env_to_module_connector=flatten)
    config.multi_agent(
        policies={"a": rl.PolicySpec(), "b": rl.PolicySpec(config={"lr": 0.02})}, policy_mapping_fn=policy_of
    )
    config.training(
        learning_starts=20,
        timesteps_per_iteration=50,
        buffer_size=40,
        store_buffer_in_checkpoints=True,
        target_network_update_freq=30,
    )
    algorithm = config.build()
    for _ in range(2):
        algorithm.train()
    algorithm.save(directory)
    return algorithm
