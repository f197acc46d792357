"""Runners in actors: what reaches them, what comes back, and what happens when they fail."""

import os
import signal
import threading

import gymnasium
import numpy as np
import pytest
from rl_worlds import ALGORITHMS, Count, small, weights
from support.eventually import eventually

import mobula
from mobula import rl


@pytest.fixture
def build(node):
    built = []

    def build(name="PPO", env=Count, **settings):
        built.append(small(name, env, **{"num_env_runners": 2, "num_cpus_per_env_runner": 0.25, **settings}).build())
        return built[-1]

    yield build
    for algorithm in built:
        algorithm.stop()


@pytest.mark.quick_cases("PPO")
@pytest.mark.parametrize("name", ["PPO", "DQN"])
def test_a_seed_fixes_the_result(build, name):
    algorithms = [build(name, "CartPole-v1", seed=seed) for seed in (1, 1, 2)]
    first, again, other = (algorithm.train()["hist_stats"] for algorithm in algorithms)
    assert first == again != other
    np.testing.assert_allclose(weights(algorithms[0]), weights(algorithms[1]), atol=1e-5)


@pytest.mark.long
def test_a_tree_of_runners_finds_what_one_process_finds(build):
    alone, tree = (
        build("ES", "CartPole-v1", num_env_runners=count, tree_fan_out=2, train_batch_size=500, adam_epsilon=0.01)
        for count in (0, 7)
    )
    assert alone.train()["timesteps_total"] == tree.train()["timesteps_total"] >= 500
    np.testing.assert_allclose(weights(alone), weights(tree), atol=1e-5)
    assert not any(tree.workers.foreach_worker(lambda runner: runner.kept.flags.writeable, local_env_runner=False)), (
        "the noise was copied"
    )


@pytest.mark.parametrize(("name", "settings"), [("PPO", {}), ("A3C", {}), ("ES", {"tree_fan_out": 2})])
def test_all_runners_play_at_the_same_time(build, tmp_path, name, settings):
    def meet(env):
        (tmp_path / str(env.config.worker_index)).touch()
        eventually(lambda: len(os.listdir(tmp_path)) == 3)

    assert build(name, num_env_runners=3, env_config={"at_step": meet}, **settings).train()["episode_reward_min"] == 15


def test_a3c_does_not_wait_for_a_slow_runner(build, tmp_path):
    def linger(env):
        eventually(lambda: env.config.worker_index == 2 or (tmp_path / "trained").exists())

    assert build("A3C", env_config={"at_step": linger}).train()["timesteps_total"] == 200
    (tmp_path / "trained").touch()


def test_environments_know_who_they_are_and_are_closed(build, tmp_path, monkeypatch):
    monkeypatch.setattr("mobula.rl._rollouts.group._CLOSE_S", 60)

    def name(env):
        return f"{env.config.worker_index}.{env.config.vector_index}"

    algorithm = build(num_envs_per_env_runner=2, env_config={"at_close": lambda env: (tmp_path / name(env)).touch()})
    assert algorithm.env_runner_group.foreach_env(name) == [["0.0"], ["1.0", "1.1"], ["2.0", "2.1"]]
    algorithm.stop()
    assert sorted(os.listdir(tmp_path)) == ["0.0", "1.0", "1.1", "2.0", "2.1"]


def test_names_reach_tasks_and_runners(build):
    prices = np.ones(1_000_000)
    rl.register_env("counting", lambda config: Count({"pay": prices.sum()}))
    assert (
        mobula.get(mobula.remote(lambda: small(env="counting").build().train()).remote())["episode_reward_mean"] == 15e6
    )
    gymnasium.register("Counting-v0", lambda length: Count({"length": length}), disable_env_checker=True)
    assert (
        build(env="Counting-v0", env_config={"length": 2}, evaluation_num_env_runners=2).evaluate()[
            "episode_reward_mean"
        ]
        == 3
    )


def test_callbacks_of_both_generations_add_metrics(build):
    class Old(rl.RLlibCallback):
        def on_episode_start(self, *, worker, base_env, policies, episode, env_index, **kwargs):
            episode.hist_data["counts"] = []

        def on_episode_step(self, *, episode):
            episode.hist_data["counts"].append(episode.last_info_for()["count"])
            episode.custom_metrics["last"] = episode.last_observation_for()[0]

        def on_train_result(self, *, trainer, result):
            result["seen"] = result["training_iteration"]

    def new(episode, metrics_logger, env, env_index, **kwargs):
        assert episode.get_rewards([0, -1]) == [1, env.envs[env_index].unwrapped.state[0]]
        metrics_logger.log_value(("mine", "sum"), np.sum(episode.get_observations()), window=10)
        metrics_logger.log_dict({"now": 1}, key="mine", reduce="sum")
        metrics_logger.log_value(("mine", "ever"), 1, reduce="lifetime_sum")

    algorithm = build(**small(env=Count, num_env_runners=2).callbacks(Old, on_episode_end=new))
    algorithm.train()
    result = algorithm.train()
    assert (result["seen"], result["custom_metrics"]["last_mean"], result["hist_stats"]["counts"][:6]) == (
        2,
        5,
        [1, 2, 3, 4, 5, 1],
    )
    assert result["env_runners"]["mine"] == {"sum": 15, "now": 40, "ever": 80}


def once(marker, act):
    """Returns an env_config with which the first runner does something once, in the middle of an episode."""

    def at_step(env):
        if env.config.worker_index <= 1 and env.state[0] == 2 and not marker.exists():
            marker.touch()
            act()

    return {"at_step": at_step}


@pytest.mark.parametrize("name", ALGORITHMS)
def test_a_killed_runner_is_replaced(build, name, tmp_path):
    shape = {"A3C": {"num_env_runners": 1}, "ES": {"tree_fan_out": 1}}.get(name, {})
    result = build(
        name, env_config=once(tmp_path / "killed", lambda: os.kill(os.getpid(), signal.SIGKILL)), **shape
    ).train()
    assert (tmp_path / "killed").exists() and result["episode_reward_min"] == 15


def test_a_runner_that_always_dies_ends_the_training(build):
    with pytest.raises(mobula.exceptions.RayActorError):
        build(num_env_runners=1, env_config={"at_step": lambda env: os._exit(1)}).train()


@pytest.mark.parametrize(("runners", "error"), [(2, ZeroDivisionError), (0, KeyboardInterrupt)])
def test_an_exception_arrives_as_itself_and_training_can_go_on(build, tmp_path, runners, error):
    def fail():
        raise error

    algorithm = build(num_env_runners=runners, env_config=once(tmp_path / "raised", fail))
    with pytest.raises(error):
        algorithm.train()
    assert algorithm.train()["episode_reward_min"] == 15


def test_failing_environments_are_made_anew_but_not_for_ever(build, tmp_path):
    settings = {"num_env_runners": 0, "restart_failed_sub_environments": True}
    assert build(env_config=once(tmp_path / "raised", lambda: 1 / 0), **settings).train()["episode_reward_min"] == 15
    with pytest.raises(ZeroDivisionError):
        build(env_config={"at_step": lambda env: 1 / 0}, **settings).train()


def test_an_environment_that_hangs_is_said(build):
    with pytest.raises(TimeoutError, match="the environment hangs"):
        build(env_config={"at_step": lambda env: threading.Event().wait()}, sample_timeout_s=0.2).train()
    with pytest.raises(ValueError, match="sample_timeout_s must be above 0"):
        build(sample_timeout_s=0)


def test_resources_that_are_missing_or_taken_are_said(build):
    with pytest.raises(ValueError, match="5 runners need 5 CPU, and the cluster has 4"):
        build(num_env_runners=5, num_cpus_per_env_runner=1).train()
    tokens = {"num_env_runners": 1, "custom_resources_per_env_runner": {"token": 2}}
    holder = build(**tokens)
    holder.train()
    with pytest.raises(TimeoutError, match=r"1 of 1 runners did not get .* stop\(\)"):
        build(**tokens, env_runner_health_probe_timeout_s=0.2).train()
    holder.stop()
    build(**tokens).train()
