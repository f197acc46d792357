"""The modules of Ray's ``ray.experimental`` that Mobula implements."""

from mobula.ray import _alias

_SUBMODULES = frozenset({"compiled_dag_ref", "internal_kv", "locations", "state", "tqdm_ray"})

__getattr__ = _alias.attributes(
    __name__,
    "mobula.ray.experimental.locations",
    _SUBMODULES,
    dict.fromkeys(("CompiledDAGFuture", "CompiledDAGRef"), "mobula.ray.experimental.compiled_dag_ref"),
)


def __dir__() -> list[str]:
    return sorted({*globals(), *_SUBMODULES, *__getattr__("__all__")})
