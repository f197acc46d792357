"""Reinforcement learning on Gymnasium environments: PPO, DQN, A3C and Evolution Strategies.

```python
from mobula import rl

algorithm = rl.PPOConfig().environment("CartPole-v1").build_algo()
print(algorithm.train()["env_runners"]["episode_return_mean"])
```

An algorithm owns the policies and trains them. Its env runners are actors that sample episodes, and they get the
current weights with every call. The weights are one flat vector, and a loss returns its gradient with respect to the
network's outputs. The same algorithms can therefore train both the built-in NumPy networks and custom torch networks
(docs/adr/0013-learning-without-torch.md).
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING

from mobula._library_api.ray_options import unsupported
from mobula.rl._callbacks import RLlibCallback
from mobula.rl._registry import algorithm_class, register_env, register_model
from mobula.rl._specs import (
    DefaultModelConfig,
    FlattenObservations,
    MeanStdFilter,
    MultiRLModuleSpec,
    PolicySpec,
    RLModuleSpec,
)

if TYPE_CHECKING:
    from mobula.rl._algorithm import Algorithm
    from mobula.rl._algorithms.a3c import A3C, A3CConfig
    from mobula.rl._algorithms.dqn import DQN, DQNConfig
    from mobula.rl._algorithms.es import ES, ESConfig
    from mobula.rl._algorithms.ppo import PPO, PPOConfig
    from mobula.rl._config import AlgorithmConfig
    from mobula.rl._metrics import MetricsLogger
    from mobula.rl._models.module import RLModule
    from mobula.rl._models.policy import Policy
    from mobula.rl._rollouts.envs import EnvContext
    from mobula.rl._rollouts.episode import Episode
    from mobula.rl._rollouts.group import EnvRunnerGroup
    from mobula.rl._rollouts.multi_agent import MultiAgentEnv, ParallelPettingZooEnv, PettingZooEnv, make_multi_agent
    from mobula.rl._rollouts.runner import EnvRunner

__all__ = [
    "A3C", "A3CConfig", "DQN", "DQNConfig", "ES", "ESConfig", "PPO", "PPOConfig", "Algorithm", "AlgorithmConfig",
    "algorithm_class", "Policy", "PolicySpec", "RLModule", "RLModuleSpec", "MultiRLModuleSpec", "DefaultModelConfig",
    "register_model", "EnvContext", "MultiAgentEnv", "ParallelPettingZooEnv", "PettingZooEnv", "make_multi_agent",
    "register_env", "EnvRunner", "EnvRunnerGroup", "Episode", "FlattenObservations", "MeanStdFilter", "MetricsLogger",
    "RLlibCallback",
]  # fmt: skip

# These need NumPy or Gymnasium, and are imported when they are first used.
_LAZY = {
    "_algorithm": ("Algorithm",),
    "_algorithms.a3c": ("A3C", "A3CConfig"),
    "_algorithms.dqn": ("DQN", "DQNConfig"),
    "_algorithms.es": ("ES", "ESConfig"),
    "_algorithms.ppo": ("PPO", "PPOConfig"),
    "_config": ("AlgorithmConfig",),
    "_metrics": ("MetricsLogger",),
    "_models.module": ("RLModule",),
    "_models.policy": ("Policy",),
    "_rollouts.envs": ("EnvContext",),
    "_rollouts.episode": ("Episode",),
    "_rollouts.group": ("EnvRunnerGroup",),
    "_rollouts.multi_agent": ("MultiAgentEnv", "ParallelPettingZooEnv", "PettingZooEnv", "make_multi_agent"),
    "_rollouts.runner": ("EnvRunner",),
}


def __getattr__(name: str) -> object:
    for module, names in _LAZY.items():
        if name in names:
            try:
                return getattr(importlib.import_module(f"{__name__}.{module}"), name)
            except ModuleNotFoundError as e:
                from mobula._library_api.extras import missing

                raise missing("rl", e) from e
    if name[:1].isupper():  # A class of RLlib that this library lacks, such as another algorithm.
        raise unsupported(f"{__name__}.{name}", "its algorithms are PPO, DQN, A3C and ES", error=AttributeError)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
