"""Ray's RLlib: an iteration of PPO with a rollout actor, saved and restored."""

import os

from ray.rllib.algorithms.ppo import PPOConfig

config = (
    PPOConfig()
    .environment("CartPole-v1")
    .env_runners(num_env_runners=1)
    .training(train_batch_size_per_learner=256, num_epochs=1)
)
algorithm = config.build_algo()
assert PPOConfig.__module__.startswith("ray.rllib")
assert algorithm.train()["env_runners"]["episode_return_mean"] > 8
algorithm.restore_from_path(algorithm.save_to_path(os.path.abspath("saved")))
assert algorithm.train()["training_iteration"] == 2
algorithm.stop()
