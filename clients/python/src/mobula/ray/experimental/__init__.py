"""The modules of Ray's ``ray.experimental`` that Mobula implements."""

from mobula.ray import _alias

__getattr__ = _alias.attributes(
    __name__,
    "mobula.ray.experimental.locations",
    frozenset({"compiled_dag_ref", "internal_kv", "locations", "state", "tqdm_ray"}),
    dict.fromkeys(("CompiledDAGFuture", "CompiledDAGRef"), "mobula.ray.experimental.compiled_dag_ref"),
)
