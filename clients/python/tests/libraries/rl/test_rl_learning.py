"""Every algorithm learns within a bound on steps.

Runs are seeded, but processors round differently and a training amplifies that. So each bound is several times what
most seeds need.
"""

import pytest
from rl_worlds import small

TWO_LAYERS = {"fcnet_hiddens": [32, 32], "vf_share_layers": False}
PPO = {
    "model": TWO_LAYERS,
    "lr": 2e-3,
    "num_epochs": 6,
    "train_batch_size": 2048,
    "minibatch_size": 128,
    "lambda_": 0.95,
    "vf_clip_param": 1e9,
}
DQN = {
    "model": TWO_LAYERS,
    "lr": 2e-3,
    "n_step": 3,
    "train_batch_size": 64,
    "target_network_update_freq": 250,
    "num_envs_per_env_runner": 2,
}
PLAIN_DQN = DQN | {
    "dueling": False,
    "double_q": False,
    "prioritized_replay": False,
    "n_step": 1,
    "rollout_fragment_length": 1,
}
PLAIN_DQN |= {
    "model": {"fcnet_hiddens": [64, 64], "fcnet_activation": "relu"},
    "num_envs_per_env_runner": 8,
    "learning_starts": 1000,
}
A3C = {"model": TWO_LAYERS, "lr": 2e-3, "num_envs_per_env_runner": 4, "rollout_fragment_length": 20}
ES = {"episodes_per_batch": 20, "lr": 0.1, "eval_prob": 0.2, "report_length": 8}


# Random play returns about 22 on CartPole and -1200 on Pendulum.
@pytest.mark.quick_cases("0-PPO", "0-A3C")
@pytest.mark.parametrize(
    ("config", "goal", "steps_max"),
    [
        pytest.param(small("PPO", **PPO, num_envs_per_env_runner=4, num_env_runners=2), 300, 150_000, id="PPO"),
        pytest.param(
            small("PPO", "Pendulum-v1", **PPO, num_envs_per_env_runner=8, gamma=0.9, report_length=20),
            -800,
            400_000,
            id="PPO continuous",
        ),
        pytest.param(small("DQN", **DQN), 100, 80_000, id="DQN"),
        pytest.param(small("DQN", **PLAIN_DQN), 50, 40_000, id="plain DQN with rectifiers"),
        pytest.param(small("A3C", **A3C, num_env_runners=1), 100, 200_000, id="A3C"),
        pytest.param(
            small("A3C", **A3C, num_env_runners=2),
            100,
            200_000,
            id="A3C in any order",
            marks=pytest.mark.long,
        ),
        pytest.param(small("ES", **ES, num_env_runners=2), 150, 400_000, id="ES"),
    ],
)
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 6))])
def test_it_learns(node, config, goal, steps_max, seed):
    algorithm = config.debugging(seed=seed).build_algo()
    try:
        while not (result := algorithm.train())["episode_reward_mean"] >= goal:
            assert result["timesteps_total"] < steps_max
    finally:
        algorithm.stop()
    print(f"{type(algorithm).__name__} reached {goal} after {result['timesteps_total']} steps")
