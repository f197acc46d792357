"""PPO and A3C learn CartPole, and ES learns Pendulum. Each is saved and restored, and then plays as it did before."""
# not on Ray: it has dropped A3C and ES

import tempfile

import gymnasium as gym
import ray
from ray.rllib.algorithms.a3c import A3CConfig
from ray.rllib.algorithms.algorithm import Algorithm
from ray.rllib.algorithms.es import ESConfig
from ray.rllib.algorithms.ppo import PPOConfig


def play(algo):
    env = gym.make(algo.config.env, **algo.config.env_config)
    total = 0.0
    done = False
    obs, _ = env.reset(seed=0)
    while not done:
        obs, reward, terminated, truncated, _ = env.step(algo.compute_single_action(obs, explore=False))
        total = total + reward
        done = terminated or truncated
    return total


def learn(config, goal, steps_max):
    algo = config.debugging(seed=0).build_algo()
    while not (result := algo.train())["env_runners"]["episode_return_mean"] > goal:
        assert result["num_env_steps_sampled_lifetime"] < steps_max, result["env_runners"]
    print(
        f"{type(algo).__name__}: above {goal} after {result['num_env_steps_sampled_lifetime']} steps and "
        f"{result['time_total_s']:.1f} s"
    )
    with tempfile.TemporaryDirectory() as directory:
        restored = Algorithm.from_checkpoint(algo.save(directory).checkpoint)
    assert abs(play(restored) - play(algo)) < 0.1
    algo.stop()
    restored.stop()


ray.init(num_cpus=2)
model = {"fcnet_hiddens": [32, 32], "vf_share_layers": False}

ppo = PPOConfig().environment("CartPole-v1").env_runners(num_envs_per_env_runner=8)
learn(ppo.training(model=model, lr=1e-3, num_epochs=6, lambda_=0.95, vf_clip_param=1e9), goal=450, steps_max=600_000)

# With one runner instead of the default two, the seed fixes the result.
a3c = (
    A3CConfig()
    .environment("CartPole-v1")
    .env_runners(num_env_runners=1, num_envs_per_env_runner=4, rollout_fragment_length=20)
)
learn(a3c.training(model=model, lr=2e-3).reporting(min_time_s_per_iteration=0), goal=100, steps_max=300_000)

# With a fifth of the gravity the pendulum can be lifted without swinging, which takes seconds to learn. Doing nothing
# returns about -1000.
es = ESConfig().environment("Pendulum-v1", env_config={"g": 2.0})
es.training(
    model={"fcnet_hiddens": []},
    stepsize=0.1,
    noise_stdev=0.1,
    episodes_per_batch=16,
    train_batch_size=1,
    eval_prob=0.2,
    noise_size=100_000,
)
learn(es, goal=-500, steps_max=800_000)
