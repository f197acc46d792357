"""With equal settings the learning curves are as good as those of stable-baselines3.

It has no ES, and A3C with one runner is its A2C.
"""

import numpy as np
import pytest

from mobula import rl

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]

SEEDS = range(3)
PIECES = 5
MODEL = {"fcnet_hiddens": [64, 64], "vf_share_layers": False}
PPO = {
    "lr": 1e-3,
    "train_batch_size": 2000,
    "minibatch_size": 200,
    "num_epochs": 10,
    "lambda": 0.95,
    "clip_param": 0.2,
    "use_kl_loss": False,
    "vf_clip_param": np.inf,
    "vf_loss_coeff": 0.5,
    "grad_clip": 0.5,
    "adam_epsilon": 1e-5,
    "model": MODEL,
}
THEIR_PPO = {"learning_rate": 1e-3, "n_steps": 250, "batch_size": 200}
# The loss of A3C is a sum over 8 x 10 steps where theirs is a mean, and has half the squared error.
A3C = {
    "lr": 1e-3,
    "entropy_coeff": 0,
    "vf_loss_coeff": 1,
    "grad_clip": 0.5 * 80,
    "adam_epsilon": 80e-5,
    "min_time_s_per_iteration": 0,
    "model": MODEL,
}
THEIR_A2C = {"learning_rate": 1e-3, "n_steps": 10, "use_rms_prop": False}
DQN = {
    "lr": 2e-3,
    "train_batch_size": 64,
    "dueling": False,
    "double_q": False,
    "prioritized_replay": False,
    "hiddens": [],
    "grad_clip": 10,
    "target_network_update_freq": 200,
    "model": MODEL | {"fcnet_activation": "relu"},
}
THEIR_DQN = {
    "learning_rate": 2e-3,
    "batch_size": 64,
    "train_freq": 1,
    "learning_starts": 1000,
    "target_update_interval": 200,
    "exploration_fraction": 1 / 3,
}
CONTINUOUS = PPO | {
    "gamma": 0.9,
    "normalize_actions": False,
    "clip_actions": True,
    "model": MODEL | {"free_log_std": True},
}
RANDOM_RETURN = {"CartPole-v1": 22, "Pendulum-v1": -1200}


@pytest.fixture(autouse=True)
def one_thread():
    """With these small networks, torch's threads mostly wait for each other. That takes very long on a busy machine."""
    import torch

    before = torch.get_num_threads()
    torch.set_num_threads(1)
    yield
    torch.set_num_threads(before)


def our_episodes(name, settings, env, steps, seed):
    episodes = []
    config = (
        rl.algorithm_class(name)
        .get_default_config()
        .training(**settings, seed=seed, num_env_runners=0, num_envs_per_env_runner=8)
    )
    algorithm = config.callbacks(
        on_episode_end=lambda episode: episodes.append((len(episode), episode.get_return()))
    ).build(env)
    while algorithm.train()["timesteps_total"] < steps:
        pass
    return episodes


def their_episodes(name, settings, env, steps, seed):
    import stable_baselines3
    from stable_baselines3.common.env_util import make_vec_env

    model = getattr(stable_baselines3, name)(
        "MlpPolicy", make_vec_env(env, 8), seed=seed, device="cpu", stats_window_size=steps, **settings
    )
    return [(episode["l"], episode["r"]) for episode in model.learn(steps).ep_info_buffer]


def curve(episodes):
    """Returns the mean return in each of some equal pieces of the steps."""
    lengths, returns = zip(*episodes, strict=True)
    return [piece.mean() for piece in np.array_split(np.repeat(returns, lengths), PIECES)]


@pytest.mark.parametrize(
    ("ours", "theirs", "env", "steps"),
    [
        pytest.param(("PPO", PPO), ("PPO", THEIR_PPO), "CartPole-v1", 30_000, id="PPO"),
        pytest.param(
            ("PPO", CONTINUOUS), ("PPO", THEIR_PPO | {"gamma": 0.9}), "Pendulum-v1", 80_000, id="PPO continuous"
        ),
        pytest.param(("A3C", A3C), ("A2C", THEIR_A2C), "CartPole-v1", 50_000, id="A3C"),
        pytest.param(("DQN", DQN), ("DQN", THEIR_DQN), "CartPole-v1", 30_000, id="DQN"),
    ],
)
def test_the_area_under_the_curve_is_at_least_three_quarters_of_theirs(ours, theirs, env, steps):
    our_curve = np.mean([curve(our_episodes(*ours, env, steps, seed)) for seed in SEEDS], axis=0)
    their_curve = np.mean([curve(their_episodes(*theirs, env, steps, seed)) for seed in SEEDS], axis=0)
    print(f"\n{ours[0]} on {env}: {our_curve.round()}, stable-baselines3: {their_curve.round()}")
    assert their_curve[-1] > RANDOM_RETURN[env] + 50, (
        "the reference has not learnt, so there is nothing to compare with"
    )
    assert our_curve.mean() - RANDOM_RETURN[env] >= 0.75 * (their_curve.mean() - RANDOM_RETURN[env])
