"""The gradients that are written out in NumPy are those that torch derives from the losses of the papers."""

import numpy as np
import pytest
import torch
from gymnasium import spaces
from rl_worlds import small
from torch import distributions, tensor

from mobula.rl._algorithms.a3c import Loss
from mobula.rl._algorithms.actor_critic import Steps
from mobula.rl._algorithms.replay import Transitions
from mobula.rl._models.network import Layout
from mobula.rl._models.torch_network import BuiltIn, TorchNetwork

ROWS = 64
# A space of actions, and torch's distribution for rows of outputs.
ACTIONS = {
    "discrete": (spaces.Discrete(3), lambda x: distributions.Categorical(logits=x[:, None])),
    "box": (spaces.Box(-1, 1, (2,)), lambda x: distributions.Normal(x[:, :2], x[:, 2:].exp())),
    "product": (spaces.MultiDiscrete([3, 3]), lambda x: distributions.Categorical(logits=x.reshape(-1, 2, 3))),
}


def noise(policy, *shape):
    return policy.rng.standard_normal(shape, np.float32)


def learner_of(name, action_space, **settings):
    learner = (
        small(name, None, observation_space=spaces.Box(-9, 9, (5,)), action_space=action_space, **settings)
        .build()
        ._learners["default_policy"]
    )
    learner.policy.network.weights += 0.1 * noise(learner.policy, len(learner.policy.network.weights))
    return learner


def twin_of(policy):
    has_value = policy.blueprint.kind != "q"
    module = BuiltIn(
        Layout(policy.blueprint.model, policy.observation_space, policy.distribution.input_size, has_value=has_value),
        policy.rng,
    )
    twin = TorchNetwork(module, module, has_value=has_value, on_gpu=False)
    twin.weights[:] = policy.network.weights
    return twin


def steps_of(policy):
    rows = noise(policy, ROWS, 5)
    outputs = policy.network.infer(rows) + 0.3 * noise(policy, ROWS, policy.distribution.input_size)
    return Steps(
        rows, policy.distribution.sample(outputs, policy.rng), outputs, noise(policy, ROWS), 3 * noise(policy, ROWS)
    )


def assert_derived(gradient, figures, loss, module):
    assert figures["total_loss"] == pytest.approx(loss.item(), rel=1e-4)
    expected = torch.cat([part.flatten() for part in torch.autograd.grad(loss, list(module.parameters()))]).numpy()
    np.testing.assert_allclose(gradient, expected, atol=1e-4 * np.abs(expected).max())


@pytest.mark.parametrize("activation", ["tanh", "relu", "elu", "silu", "linear"])
@pytest.mark.parametrize(
    "model", [{}, {"vf_share_layers": True, "head_fcnet_hiddens": [7], "free_log_std": True}, {"fcnet_hiddens": []}]
)
def test_the_networks_in_numpy_and_in_torch_are_one(activation, model):
    policy = learner_of("PPO", ACTIONS["box"][0], model={"fcnet_activation": activation, **model}).policy
    rows = noise(policy, ROWS, 5)
    by_outputs = noise(policy, ROWS, 4)
    by_values = noise(policy, ROWS)
    results = [
        (network.infer(rows), *network.forward(rows), network.backward(by_outputs, by_values))
        for network in (policy.network, twin_of(policy))
    ]
    for ours, theirs in zip(*results, strict=True):
        np.testing.assert_allclose(ours, theirs, atol=1e-3)


@pytest.mark.parametrize(("space", "family"), ACTIONS.values(), ids=ACTIONS)
def test_the_loss_of_ppo(space, family):
    learner = learner_of("PPO", space, clip_param=0.2, vf_loss_coeff=0.7, kl_coeff=0.3)
    steps = steps_of(learner.policy)
    module = twin_of(learner.policy).module
    outputs, values = module(tensor(steps.observations), True)
    new = family(outputs)
    old = family(tensor(steps.outputs))
    actions = tensor(steps.actions)
    advantages = tensor(steps.advantages)
    ratio = (new.log_prob(actions) - old.log_prob(actions)).sum(1).exp()
    loss = -torch.min(advantages * ratio, advantages * ratio.clamp(0.8, 1.2)) + 0.7 * (
        (values - tensor(steps.targets)) ** 2
    ).clamp(max=10)
    loss = loss + (0.3 * distributions.kl_divergence(old, new) - 0.1 * new.entropy()).sum(1)
    assert_derived(*learner.gradient(steps, entropy_coeff=0.1), loss.mean(), module)


@pytest.mark.parametrize(("space", "family"), ACTIONS.values(), ids=ACTIONS)
def test_the_loss_of_a3c(space, family):
    policy = learner_of("A3C", space).policy
    steps = steps_of(policy)
    module = twin_of(policy).module
    outputs, values = module(tensor(steps.observations), True)
    gain = tensor(steps.advantages) @ family(outputs).log_prob(tensor(steps.actions)).sum(1)
    loss = -gain + 0.7 / 2 * ((values - tensor(steps.targets)) ** 2).sum() - 0.1 * family(outputs).entropy().sum()
    assert_derived(*Loss(1, 1, vf_loss_coeff=0.7, entropy_coeff=0.1).gradient(policy, steps), loss, module)


@pytest.mark.parametrize(("dueling", "double_q", "kind"), [(True, True, "huber"), (False, False, "mse")])
def test_the_loss_of_dqn(dueling, double_q, kind):
    learner = learner_of("DQN", spaces.Discrete(3), dueling=dueling, double_q=double_q, td_error_loss_fn=kind)
    policy = learner.policy
    online = twin_of(learner.policy).module
    target = twin_of(learner.target).module
    batch = Transitions(
        noise(policy, ROWS, 5),
        policy.rng.integers(3, size=ROWS),
        noise(policy, ROWS),
        policy.rng.random(ROWS),
        noise(policy, ROWS, 5),
    )
    importance = policy.rng.random(ROWS)
    rows = torch.arange(ROWS)

    def worth(module, observations):
        outputs, values = module(tensor(observations), dueling)
        return outputs - outputs.mean(1, keepdim=True) + values[:, None] if dueling else outputs

    later = worth(target, batch.later)[rows, worth(online if double_q else target, batch.later).argmax(1)].detach()
    wanted = (tensor(batch.rewards) + tensor(batch.discounts) * later).float()
    losses = getattr(torch.nn.functional, f"{kind}_loss")(
        worth(online, batch.observations)[rows, tensor(batch.actions)], wanted, reduction="none"
    )
    assert_derived(*learner.gradient(batch, importance)[:2], (tensor(importance) * losses).mean(), online)


@pytest.mark.long
@pytest.mark.parametrize(
    ("by", "clip"), [("global_norm", torch.nn.utils.clip_grad_norm_), ("value", torch.nn.utils.clip_grad_value_)]
)
def test_adam_with_clipping_and_a_schedule(by, clip):
    learner = learner_of(
        "PPO", spaces.Discrete(2), grad_clip=1.5, grad_clip_by=by, lr=[[0, 0.01], [300, 0.0]], adam_epsilon=1e-3
    )
    theirs = tensor(learner.policy.network.weights, requires_grad=True)
    adam = torch.optim.Adam([theirs], eps=1e-3)
    for step in range(300):
        gradient = noise(learner.policy, len(theirs)) * (step % 3)
        theirs.grad = tensor(gradient)
        adam.param_groups[0]["lr"] = 0.01 * (1 - step / 300)
        clip([theirs], 1.5)
        adam.step()
        learner.descend(gradient, step, {})
    np.testing.assert_allclose(learner.policy.network.weights, theirs.detach().numpy(), atol=1e-4)
