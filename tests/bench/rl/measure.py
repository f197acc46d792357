"""Reinforcement learning compared with RLlib, which has neither ES nor A3C any more."""

from __future__ import annotations

import time
from itertools import pairwise

from sample import QUICK, main, record


def ppo() -> None:
    """PPO on CartPole with two runners and the default network, until the last 100 episodes have a mean return of 200.

    Imports and start count.

    The settings need a fifth of the updates of the default settings.
    """
    start = time.perf_counter()
    import ray
    from ray.rllib.algorithms.ppo import PPOConfig

    ray.init(num_cpus=2, include_dashboard=False)
    config = PPOConfig().environment("CartPole-v1").env_runners(num_env_runners=2).debugging(seed=0)
    config.training(lr=3e-4, num_epochs=6, vf_loss_coeff=0.01)
    algorithm = config.build_algo()
    ends = []
    for _ in range(100):
        result = algorithm.train()
        ends.append(time.perf_counter() - start)
        if result["env_runners"]["episode_return_mean"] >= 200 or (QUICK and len(ends) > 1):
            break
    else:
        raise RuntimeError("PPO has not reached a return of 200")
    algorithm.stop()
    ray.shutdown()
    record("compared", "PPO, from the start to a return of 200", "s", ends[-1])
    record("compared", "PPO, from the start to the first result", "s", ends[0])
    record("compared", "PPO, an iteration of 4,000 steps", "s", *(end - begin for begin, end in pairwise(ends)))


def scaling() -> None:
    """Steps per second by the number of runners. A simulator that waits shows what more runners than cores would do."""
    import gymnasium

    from mobula import rl

    class Waiting(gymnasium.Wrapper):
        def step(self, action):
            time.sleep(0.005)
            return self.env.step(action)

    worlds = {
        "Pendulum": ("Pendulum-v1", (1, 2)),
        "a simulator that waits 5 ms": (lambda: Waiting(gymnasium.make("Pendulum-v1", max_episode_steps=10)), (1, 8)),
    }
    for config in (
        rl.ESConfig(episodes_per_batch=48, train_batch_size=1, noise_size=1_000_000),
        rl.A3CConfig(rollout_fragment_length=50),
    ):
        config.training(
            model={"fcnet_hiddens": [64, 64]}, num_cpus_per_env_runner=0, min_time_s_per_iteration=0.1 if QUICK else 1
        )
        for world, (env, counts) in worlds.items():
            for count in counts:
                algorithm = config.env_runners(num_env_runners=count).build_algo(env)
                algorithm.env_runner_group.foreach_env_runner(lambda runner: None)  # starts them
                result = algorithm.train()
                algorithm.stop()
                rate = result["timesteps_total"] / result["time_total_s"]
                record("runners", f"{config.algorithm_name} on {world}, runners: {count}", "steps/s", rate)


def serving() -> None:
    """A policy of two layers of 64 in an actor, which one caller asks for 64 actions at a time.

    The program, and so torch, is the same on both.
    """
    import numpy as np
    import ray

    @ray.remote(num_cpus=1)
    class Server:
        def __init__(self):
            import torch
            from ray.rllib.algorithms.ppo import PPOConfig

            config = (
                PPOConfig()
                .environment("CartPole-v1")
                .env_runners(num_env_runners=0)
                .rl_module(model_config={"fcnet_hiddens": [64, 64]})
            )
            self.module = config.build_algo().get_module()
            self.tensor = torch.tensor

        def act(self, states):
            return self.module.forward_inference({"obs": self.tensor(states)})["action_dist_inputs"].argmax(1).numpy()

    ray.init(num_cpus=2, include_dashboard=False)
    server = Server.remote()
    states = np.random.default_rng(0).standard_normal((64, 4), np.float32)
    ray.get(server.act.remote(states))
    start = time.perf_counter()
    answered = sum(len(ray.get(server.act.remote(states))) for _ in range(10 if QUICK else 2000))
    seconds = time.perf_counter() - start
    ray.shutdown()
    record("compared", "A policy in an actor, with batches of 64", "states/s", answered / seconds)


if __name__ == "__main__":
    main(ppo, scaling, serving)
