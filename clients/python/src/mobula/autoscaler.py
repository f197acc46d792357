"""Requests to the autoscaler of a cluster."""

from __future__ import annotations

import collections
import json
from collections.abc import Mapping, Sequence

from mobula._calls.options import UNITS, units
from mobula._gen import session_pb2
from mobula._session.ask import ask, usual_timeout
from mobula._values import errors

__all__ = ["request_resources"]

_TIMEOUT_S = 60.0
_BUNDLES_MAX = 1000
_COUNT_MAX = 2**31 - 1
_UNITS_MAX = 2**50


def request_resources(
    num_cpus: int | None = None,
    bundles: Sequence[Mapping[str, float]] | None = None,
    bundle_label_selectors: Sequence[Mapping[str, str]] | None = None,
) -> None:
    """Asks the autoscaler for a cluster of at least a certain size, whether or not work waits.

    The request counts against the total resources of the nodes, including those in use. It replaces the cluster's
    previous request, and outlasts the program. A call without resources withdraws it. The call does not wait for nodes,
    and without an autoscaler none are added.

    Args:
        num_cpus: the number of CPUs that the cluster must have. By default, no CPUs are requested.
        bundles: further resources, such as ``[{"GPU": 1, "CPU": 4}] * 2``. Each bundle must fit on one node. Memory is
            in bytes. By default, there are no bundles.
        bundle_label_selectors: for each bundle, the conditions on the labels of its node. By default, a bundle may be
            on any node.

    Raises:
        TypeError: an argument has the wrong type.
        ValueError: an amount is out of range, the selectors do not match the bundles, or there are more than 1,000
            different bundles.

    Examples:
        Ask for 64 CPUs, and for two GPUs in the zone "b":

        >>> from mobula.autoscaler import request_resources
        >>> request_resources(num_cpus=64, bundles=[{"GPU": 1}] * 2, bundle_label_selectors=[{"zone": "b"}] * 2)

        Withdraw the request, so that idle nodes are removed:

        >>> request_resources()
    """
    # The stored form is the message ResourceRequest of proto/mobula/cluster/v1/autoscaler.proto.
    value = json.dumps({"version": 1, "bundles": _rows(num_cpus, bundles, bundle_label_selectors)}).encode()
    put = session_pb2.KeyValue(
        op=session_pb2.KeyValue.OP_PUT, namespace="mobula.dev/autoscaler", key="request", value=value
    )
    ask(key_value=put, timeout=usual_timeout(_TIMEOUT_S), refused=errors.from_error_value)


def _rows(num_cpus: object, bundles: object, selectors: object) -> list[dict[str, object]]:
    """Validates the arguments, and counts equal bundles."""
    if num_cpus is not None and (isinstance(num_cpus, bool) or not isinstance(num_cpus, int)):
        raise TypeError(f"num_cpus must be an int, not {type(num_cpus).__name__}")
    if num_cpus is not None and not 0 <= num_cpus <= _COUNT_MAX:
        raise ValueError(f"num_cpus must be between 0 and {_COUNT_MAX}, not {num_cpus}")
    amounts = _mappings("bundles", bundles)
    conditions = _mappings("bundle_label_selectors", selectors) or [{}] * len(amounts)
    if len(conditions) != len(amounts):
        raise ValueError(
            f"bundle_label_selectors needs one selector for each bundle, but has {len(conditions)} for {len(amounts)}"
        )
    counts = collections.Counter(
        (_resources(bundle), _conditions(selector)) for bundle, selector in zip(amounts, conditions, strict=True)
    )
    counts[(("CPU", UNITS),), ()] += num_cpus or 0
    rows: list[dict[str, object]] = [
        {"resources": dict(resources), "labelSelector": dict(selector), "count": min(count, _COUNT_MAX)}
        for (resources, selector), count in counts.items()
        if count and (resources or selector)
    ]
    if len(rows) > _BUNDLES_MAX:
        raise ValueError(f"the request has {len(rows)} different bundles, but the limit is {_BUNDLES_MAX}")
    return rows


def _mappings(name: str, value: object) -> list[Mapping[object, object]]:
    if value is None:
        return []
    if not isinstance(value, list | tuple) or not all(isinstance(item, Mapping) for item in value):
        raise TypeError(f"{name} must be a list of dicts, not {value!r:.100}")
    return list(value)


def _resources(bundle: Mapping[object, object]) -> tuple[tuple[str, int], ...]:
    found: list[tuple[str, int]] = []
    for name, amount in bundle.items():
        if not isinstance(name, str) or isinstance(amount, bool) or not isinstance(amount, int | float):
            raise TypeError(f"a bundle must map names to numbers, but has {name!r}: {amount!r}")
        if not name or not 0 <= amount <= (_UNITS_MAX if name.endswith("memory") else _UNITS_MAX // UNITS):
            raise ValueError(f"a bundle has {name!r}: {amount!r}, which is not an amount of a resource")
        if amount and name != "object_store_memory":  # Work cannot reserve it, and Ray Data requests it.
            found.append((name, int(amount) if name == "memory" else units(amount)))
    return tuple(sorted(found))


def _conditions(selector: Mapping[object, object]) -> tuple[tuple[str, str], ...]:
    found = [(label, value) for label, value in selector.items() if isinstance(label, str) and isinstance(value, str)]
    if len(found) != len(selector):
        raise TypeError(f"a label selector must map strings to strings, not {selector!r:.100}")
    return tuple(sorted(found))
