"""Tune runs algorithms by name and by class, with the settings of each generation."""

import gymnasium as gym
import ray
from ray import tune
from ray.rllib.agents import ppo
from ray.rllib.algorithms.algorithm import Algorithm
from ray.rllib.algorithms.ppo import PPOConfig
from ray.rllib.examples.envs.classes.multi_agent import MultiAgentCartPole
from ray.tune.logger import pretty_print
from ray.tune.registry import get_trainable_cls, register_env
from ray.tune.schedulers import PopulationBasedTraining

register_env("short", lambda config: gym.make("CartPole-v1", max_episode_steps=config["steps"]))
ray.init(num_cpus=2)
small = {"env": "short", "env_config": {"steps": 5}, "train_batch_size": 100, "model": {"fcnet_hiddens": [8]}}

# The first generation. A trial with two runners fits on two CPUs.
settings = {**ppo.DEFAULT_CONFIG, **small, "num_sgd_iter": 1, "env_config": {"steps": tune.grid_search([4, 5])}}
analysis = tune.run(
    "PPO",
    config=settings,
    stop={"timesteps_total": 200},
    checkpoint_at_end=True,
    metric="episode_reward_mean",
    mode="max",
)
trainer = ppo.PPOTrainer(config={**analysis.best_config, "num_workers": 0}, env="short")
trainer.restore(analysis.best_checkpoint)
printed = pretty_print(trainer.train())
assert "timesteps_total: 300" in printed and "episode_reward_mean: 5" in printed, printed

(trial,) = tune.run_experiments(
    {"dqn": {"run": "DQN", "env": "CartPole-v1", "stop": {"training_iteration": 1}, "config": {"hiddens": []}}}
)
assert trial.last_result["timesteps_total"] == 1000

# Today's, with several agents and a population.
config = (
    get_trainable_cls("PPO")
    .get_default_config()
    .environment(MultiAgentCartPole, env_config={"num_agents": 2})
    .env_runners(num_env_runners=0)
    .training(lr=tune.grid_search([1e-2, 1e-5]), train_batch_size_per_learner=400, num_epochs=1)
    .rl_module(model_config={"fcnet_hiddens": tune.choice([[8]])})
    .multi_agent(policies={"p0", "p1"}, policy_mapping_fn=lambda agent_id, episode, **kwargs: f"p{agent_id}")
    .debugging(seed=0)
)
population = PopulationBasedTraining(
    time_attr="training_iteration", perturbation_interval=2, hyperparam_mutations={"lr": [1e-2, 1e-5]}, synch=True
)
results = tune.Tuner(
    config.algo_class,
    param_space=config,
    tune_config=tune.TuneConfig(metric="env_runners/episode_return_mean", mode="max", scheduler=population),
    run_config=tune.RunConfig(stop={"num_env_steps_sampled_lifetime": 1200}),
).fit()
assert len(results) == 2 and not results.errors
assert Algorithm.from_checkpoint(results.get_best_result().checkpoint).iteration == 3


def in_a_function(settings):
    algo = PPOConfig().update_from_dict(settings).env_runners(num_env_runners=1).build_algo()
    tune.report(algo.train())
    algo.stop()


results = tune.Tuner(
    tune.with_resources(in_a_function, tune.PlacementGroupFactory([{"CPU": 1}] * 2)), param_space=small
).fit()
assert results[0].metrics["env_runners"]["episode_return_mean"] == 5
