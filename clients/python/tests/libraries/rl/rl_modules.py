"""Small networks in torch for four inputs and two actions, and a subclass of PPO. checkpoint_format_2 refers to some by
name.
"""

import torch
from torch import nn

from mobula import rl
from mobula.rl.torch import TorchModelV2, TorchRLModule


class Linear(TorchRLModule):
    def setup(self):
        self.pi, self.vf = nn.Linear(4, 2), nn.Linear(4, 1)

    def _forward(self, batch):
        return {"action_dist_inputs": self.pi(batch["obs"])}

    def compute_values(self, batch, embeddings=None):
        return self.vf(batch["obs"])[:, 0]


class OldLinear(TorchModelV2, nn.Module):
    def __init__(self, *arguments):
        TorchModelV2.__init__(self, *arguments)
        nn.Module.__init__(self)
        self.layer = nn.Linear(4, 3)

    def forward(self, input_dict, state, seq_lens):
        self.outputs = self.layer(input_dict["obs"])
        return self.outputs[:, :2], state

    def value_function(self):
        return self.outputs[:, 2]


class Stateful(Linear):
    """Has every kind of buffer, and draws from torch's global generator."""

    def setup(self):
        super().setup()
        self.wide, self.dropout = nn.Linear(4, 32), nn.Dropout(0.2)
        self.register_buffer("picked", torch.randperm(32)[:4])
        self.register_buffer("signs", torch.rand(4) < 0.5, persistent=False)
        self.register_buffer("calls", torch.tensor(2**40))  # too large for float32
        self.register_buffer("centre", torch.zeros(4))
        self.register_buffer("last", None)

    def _forward(self, batch):
        features = self.wide(batch["obs"] - self.centre)[:, self.picked]
        return {
            "action_dist_inputs": self.pi(self.dropout(torch.where(self.signs, features, -features)))
            + self.calls % 3 * torch.arange(2) / 10
        }

    def _forward_train(self, batch):
        self.centre = 0.5 * self.centre + 0.5 * batch["obs"].mean(0)
        self.calls += 1
        self.last = batch["obs"]
        return self._forward(batch)


class Counting(rl.PPO):
    """A subclass with state of its own."""

    steps_done = 0

    def training_step(self):
        self.steps_done += 1
        super().training_step()

    def get_state(self):
        return super().get_state() | {"steps_done": self.steps_done}

    def set_state(self, state):
        super().set_state(state)
        self.steps_done = state["steps_done"]
