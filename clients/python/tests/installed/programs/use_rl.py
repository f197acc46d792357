"""Trains PPO for one iteration, and restores it from a checkpoint."""

import os

import gymnasium

import mobula
from mobula.rl import Algorithm, PPOConfig

mobula.init(num_cpus=2)
config = PPOConfig().environment("CartPole-v1").env_runners(num_env_runners=1, num_envs_per_env_runner=2)
algorithm = (
    config.training(model={"fcnet_hiddens": [16]}, train_batch_size=512, num_epochs=2).debugging(seed=0).build_algo()
)
assert algorithm.train()["env_runners"]["episode_return_mean"] > 0
observation, _ = gymnasium.make("CartPole-v1").reset(seed=0)
action = algorithm.compute_single_action(observation, explore=False)
checkpoint = algorithm.save(os.path.abspath("saved")).checkpoint
algorithm.stop()
restored = Algorithm.from_checkpoint(checkpoint)
assert restored.compute_single_action(observation, explore=False) == action
restored.stop()
