"""The ``DEFAULT_CONFIG`` of each algorithm, and two example environments with several agents."""

from mobula import rl
from mobula.rl._settings import ALIASES
from mobula.rl._types import Settings

_OLD_NAMES = {
    ALIASES[old]: old
    for old in ("num_workers", "num_envs_per_worker", "num_cpus_per_worker", "num_sgd_iter", "sgd_minibatch_size")
}


def _first_generation(config: rl.AlgorithmConfig) -> Settings:
    return {_OLD_NAMES.get(name, name): value for name, value in config.items()} | {"multiagent": {}}


A3C, DQN, ES, PPO = map(_first_generation, (rl.A3CConfig(), rl.DQNConfig(), rl.ESConfig(), rl.PPOConfig()))

MultiAgentCartPole = rl.make_multi_agent("CartPole-v1")
MultiAgentPendulum = rl.make_multi_agent("Pendulum-v1")
