"""Ray's ``ray.rllib``: ``mobula.rl`` under the module paths of current and earlier versions of RLlib."""

from typing import TYPE_CHECKING

from mobula.ray import _library
from mobula.rl._registry import ALGORITHMS

if TYPE_CHECKING:
    from mobula.rl import *  # noqa: F403

_RL = "mobula.rl"
_TORCH = "mobula.rl.torch"
_TYPES = "mobula.rl._types"
_SMALL, _KEYS, _DEFAULTS = (f"{__name__}.{module}" for module in ("_small", "_keys", "_defaults"))


def _of_algorithm(name: str) -> tuple[str, str]:
    short = name.lower()
    return (
        f"algorithms.{short} algorithms.{short}.{short} agents.{short} agents.{short}.{short} {short}",
        f"{_RL}:{name} {_RL}:{name}Config {name}Trainer={_RL}:{name} {name}Agent={_RL}:{name} "
        f"DEFAULT_CONFIG={_DEFAULTS}:{name}",
    )


_ENVS = (
    f"{_RL} BaseEnv=mobula.rl._rollouts.vector:VectorEnv SingleAgentEpisode={_RL}:Episode "
    f"MultiAgentEpisode={_RL}:Episode"
)
_RUNNERS = (
    f"{_RL} RolloutWorker={_RL}:EnvRunner WorkerSet={_RL}:EnvRunnerGroup EpisodeV2={_RL}:Episode "
    f"MultiAgentEpisode={_RL}:Episode"
)
_POLICIES = f"{_RL}:Policy {_RL}:PolicySpec {_SMALL}:SampleBatch {_TYPES}:DEFAULT_POLICY_ID"

_library.declare(
    __name__,
    {
        "": f"{_ENVS} {_RUNNERS} {_POLICIES}",
        (
            "algorithms algorithms.algorithm algorithms.algorithm_config agents agents.trainer"
        ): f"{_RL} Trainer={_RL}:Algorithm",
        **dict(map(_of_algorithm, ALGORITHMS)),
        "algorithms.registry agents.registry": " ".join(
            f"get_{word}_class={_RL}:algorithm_class" for word in ("algorithm", "trainer", "agent")
        ),
        (
            "callbacks.callbacks algorithms.callbacks agents.callbacks"
        ): f"{_RL}:RLlibCallback DefaultCallbacks={_RL}:RLlibCallback",
        (
            "connectors.env_to_module connectors.env_to_module.flatten_observations "
            "connectors.env_to_module.mean_std_filter"
        ): _RL,
        "core core.columns": f"{_SMALL}:Columns {_KEYS}",
        "core.rl_module core.rl_module.rl_module core.rl_module.multi_rl_module core.rl_module.default_model_config": (
            f"{_RL} MultiRLModule={_RL}:RLModule SingleAgentRLModuleSpec={_RL}:RLModuleSpec"
        ),
        "core.rl_module.apis core.rl_module.apis.value_function_api": f"{_SMALL}:ValueFunctionAPI",
        "core.rl_module.torch core.rl_module.torch.torch_rl_module": f"{_TORCH}:TorchRLModule",
        (
            "core.distribution.torch.torch_distribution models.torch.torch_distributions"
        ): "mobula.rl._models.torch_distributions",
        (
            "env env.base_env env.env_context env.env_runner env.env_runner_group env.multi_agent_env "
            "env.wrappers.pettingzoo_env"
        ): _ENVS,
        "env.single_agent_episode env.multi_agent_episode": _ENVS,
        "evaluation evaluation.episode evaluation.episode_v2 evaluation.rollout_worker evaluation.worker_set": _RUNNERS,
        (
            "examples.env.multi_agent examples.envs.classes.multi_agent"
        ): f"{_DEFAULTS}:MultiAgentCartPole {_DEFAULTS}:MultiAgentPendulum",
        "models models.catalog models.modelv2": (
            f"{_SMALL}:ModelCatalog mobula.rl._specs:MODEL_DEFAULTS ModelV2={_TORCH}:TorchModelV2"
        ),
        "models.torch.torch_modelv2 models.torch.fcnet": _TORCH,
        "policy policy.policy policy.sample_batch": _POLICIES,
        "utils utils.annotations utils.framework utils.numpy utils.torch_utils": _SMALL,
        "utils.metrics": _KEYS,
        "utils.metrics.metrics_logger": f"{_RL}:MetricsLogger",
        "utils.typing": (
            f"{_TYPES} TensorType={_TYPES}:Observation ModuleID={_TYPES}:PolicyID EnvType={_TYPES}:Env "
            f"EpisodeType={_RL}:Episode "
            f"ModelConfigDict={_TYPES}:Settings EnvConfigDict={_TYPES}:Settings AlgorithmConfigDict={_TYPES}:Settings"
        ),
    },
)
