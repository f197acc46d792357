"""The private names that Ray's libraries use, and what stands for each."""

from __future__ import annotations

import importlib
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NoReturn

import cloudpickle

from mobula._calls.options import UNITS
from mobula._debug import hooks
from mobula._session.process import process
from mobula.ray import _commands, _frameworks, _hook
from mobula.ray._bridge import (
    authentication,
    cluster,
    data_status,
    loopback,
    series,
    serve_status,
    streams,
    train_status,
    tune_status,
    worker,
)

Names = Mapping[str, object]


def _always(answer: object) -> Callable[..., object]:
    return lambda *args, **kwargs: answer


class _Tags:
    """The keys of usage statistics, of which Mobula sends none: any name is one."""

    Value = str

    def __getattr__(self, name: str) -> str:
        if name.startswith("__"):
            raise AttributeError(name)
        return name


def _unusable(name: str) -> type:
    """Returns a class that can be imported and named in annotations, and raises when it is called."""

    def refuse(*args: object, **kwargs: object) -> NoReturn:
        raise NotImplementedError(_hook.missing(name))

    return type(name.rpartition(".")[2], (), {"__init__": refuse})


def _of_raylet(name: str) -> type:
    # The wheel imports many classes of the compiled core at the top of modules whose other parts the libraries need.
    if name.startswith("__") or name.isupper():
        raise AttributeError(_hook.missing(f"ray._raylet.{name}"), name=name)
    return _unusable(f"ray._raylet.{name}")


def _fits(resources: Mapping[str, float], bundles: Sequence[Mapping[str, float]]) -> bool:
    return any(all(bundle.get(name, 0) >= amount for name, amount in resources.items()) for bundle in bundles)


def _refuse_replica_limit(config: Any) -> None:
    # Serve would wait for ever for a resource that Ray's nodes make up when they are asked for it.
    if config.max_replicas_per_node is not None:
        raise ValueError(
            "max_replicas_per_node is not supported on Mobula: give each node a custom resource, "
            "and each replica a part of it"
        )


def _public_api(*args: object, **kwargs: object) -> object:
    return importlib.import_module("ray.util.annotations").PublicAPI(*args, **kwargs)


REPLACED: dict[str, Names] = {
    "ray._common.usage.usage_lib": {
        "TagKey": _Tags(),
        "get_hardware_usages_to_report": _frameworks.get_hardware_usages_to_report,
        "record_extra_usage_tag": _always(None),
        "record_library_usage": _always(None),
        "usage_stats_enabled": _always(False),
    },
    "ray._private.grpc_utils": {
        "create_grpc_server_with_interceptors": loopback.server,
        "init_grpc_channel": loopback.channel,
    },
    "ray.scripts.scripts": _frameworks.MODULES["ray.scripts.scripts"],
    "ray.util.client": _frameworks.MODULES["ray.util.client"],
    "ray.util.client.common": {"ClientObjectRef": _unusable("ray.util.client.common.ClientObjectRef")},
}
"""Modules of the wheel that are not loaded, with all that they have instead."""

CHANGED: dict[str, Names] = {
    "ray._common.tls_utils": {"add_port_to_grpc_server": loopback.add_port},
    "ray._private.accelerators.tpu": {"_get_tpu_metadata": _always(None)},  # it would ask a cloud's metadata address
    "ray.serve._private.config": {"ReplicaConfig._validate_max_replicas_per_node": _refuse_replica_limit},
    "ray.serve._private.default_impl": {"add_grpc_address": loopback.add_port},
    "ray.serve._private.replica": {"grpc": loopback.GRPC},
    "ray.serve._private.request_router.replica_wrapper": {"grpc": loopback.GRPC},
    "ray.serve.scripts": {"cli": _commands.serve},
}
"""Names that are replaced when a module of the wheel has been loaded, so that nothing hangs, or reaches beyond this
machine unasked.
"""

ADAPTED: dict[str, Callable[[Any], None]] = {
    "ray.data._internal.execution.operators.actor_pool_map_operator": data_status.name_actors,
    "ray.data._internal.execution.operators.shuffle_operators.shuffle_tasks": data_status.name_shuffle_tasks,
    "ray.data._internal.execution.operators.task_pool_map_operator": data_status.name_tasks,
    "ray.data._internal.execution.streaming_executor": data_status.add_callback,
    "ray.data._internal.remote_fn": data_status.name_other_tasks,
    "ray.serve._private.controller": serve_status.publish_from_controller,
    "ray.serve._private.deployment_info": serve_status.name_replicas,
    "ray.serve._private.replica": serve_status.count_requests,
    "ray.train.v2.api.data_parallel_trainer": train_status.add_callback,
    "ray.tune.execution.class_cache": tune_status.name_trials,
    "ray.tune.utils.callback": tune_status.add_callback,
}
"""Functions that are called with a loaded module of the wheel, so that its work appears on the dashboard and under the
user's names.
"""

_DEBUGGER = {"_is_ray_debugger_post_mortem_enabled": hooks.wants_post_mortem, "_post_mortem": hooks.post_mortem}
_ADDED: dict[str, Names] = {
    "ray": {"get": streams.get},
    "ray._common": {"__getattr__": lambda name: _hook.fall_back(f"ray._common.{name}")},
    "ray._common.network_utils": {
        "get_all_interfaces_ip": _always(loopback.HOST),
        "node_ip_address_from_perspective": _always(loopback.HOST),
    },
    "ray._private.internal_api": {
        "free": _always(None),  # Before 2.59, Data may free a block early. Dropping its last ref frees it too.
        "get_local_ongoing_lineage_reconstruction_tasks": list,
        # For two lines of statistics, which Data leaves out when these raise.
        "get_memory_info_reply": _unusable("ray._private.internal_api.get_memory_info_reply"),
        "get_state_from_address": _unusable("ray._private.internal_api.get_state_from_address"),
    },
    "ray._private.services": {"get_ray_jars_dir": _unusable("ray._private.services.get_ray_jars_dir")},
    "ray._private.state": {"state": cluster.GlobalState()},
    "ray._private.worker": {
        "Node": worker.Node,
        "RESTORE_WORKER_MODE": 4,
        "SPILL_WORKER_MODE": 3,
        "_mode": lambda: worker.global_worker.mode,
        "_post_init_hooks": process.on_open,
        "blocking_get_inside_async_warned": True,
        "global_worker": worker.global_worker,
    },
    "ray._raylet": {
        "AuthenticationMode": authentication.AuthenticationMode,
        "AuthenticationTokenLoader": authentication.TokenLoader,
        "GRPC_STATUS_CODE_RESOURCE_EXHAUSTED": 8,
        "GcsClient": cluster.GcsClient,
        "IMPLICIT_RESOURCE_PREFIX": "node:__internal_implicit_resource_",
        "RAY_INTERNAL_NAMESPACE_PREFIX": "_ray_internal_",
        "RAY_NODE_ID_KEY": "ray.io/node-id",
        "RESOURCE_UNIT_SCALING": UNITS,
        "StreamingGeneratorStats": streams.Stats,
        "__getattr__": _of_raylet,
        "get_authentication_mode": authentication.mode,
        "is_k8s_token_auth_enabled": _always(False),
        "merge_instantaneous_total_cython": series.total,
        "node_labels_match_selector": cluster.matches,
        "time_weighted_average_cython": series.average,
    },
    "ray.cloudpickle": {"dumps_debug": cloudpickle.dumps},
    "ray.experimental.internal_kv": {
        "internal_kv_get_gcs_client": _frameworks.internal_kv_get_gcs_client,
        "_pin_runtime_env_uri": _unusable("ray.experimental.internal_kv._pin_runtime_env_uri"),
    },
    "ray.experimental.tqdm_ray": {"RAY_TQDM_MAGIC": "__ray_tqdm_magic_token__"},
    "ray.util": {"PublicAPI": _public_api},
    "ray.util.pdb": _DEBUGGER,
    # it is checked when it is made
    "ray.util.placement_group": {"_valid_resource_shape": _fits, "validate_placement_group": _always(True)},
    "ray.util.rpdb": _DEBUGGER,
    "ray.util.scheduling_strategies": {"LabelMatchExpressionsT": dict},
    "ray.util.serialization": {"StandaloneSerializationContext": worker.SerializationContext},
}
"""Names that Mobula's modules have in a process that uses the bridge."""


def add_to_mobula() -> None:
    """Gives Mobula's modules and classes what the libraries expect of Ray's."""
    for module, names in _ADDED.items():
        vars(importlib.import_module(module)).update(names)
    vars(importlib.import_module("ray")).update(state=importlib.import_module("ray._private.state"))
    streams.install()
    worker.install()
