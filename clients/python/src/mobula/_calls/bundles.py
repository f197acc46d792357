"""Checks the bundles of a placement group, and converts them to and from the protocol.

A bundle chooses its node only through its label selector. A resource such as ``node:10.0.0.1`` becomes a condition of
that selector.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from mobula._calls import options
from mobula._gen import session_pb2
from mobula._session.process import session

_BUNDLES = 'Bundles must be a non-empty list of resource dictionaries. For example: `[{"CPU": 1.0}, {"GPU": 1.0}]`.'


def check_bundles(bundles: object) -> None:
    """Raises ValueError unless the argument is a list of valid bundles."""
    if not isinstance(bundles, list):
        raise ValueError(f"Placement group bundles must be a list, got {type(bundles)}.")
    if not bundles:
        raise ValueError(f"{_BUNDLES} Got empty list instead.")
    for bundle in bundles:
        if not isinstance(bundle, Mapping):
            raise ValueError(f"{_BUNDLES} Got the bundle {bundle!r}.")
        for name, quantity in bundle.items():
            if (
                not isinstance(name, str)
                or isinstance(quantity, bool)
                or not isinstance(quantity, int | float)
                or quantity < 0
            ):
                raise ValueError(f"{_BUNDLES} Got {name!r}: {quantity!r}.")
            options.check_finite(name, quantity)
        if not any(bundle.values()):
            raise ValueError(
                "Bundles cannot be an empty dictionary or resources with only 0 values. "
                f"Got the bundle {dict(bundle)!r}."
            )


def encode_bundles(
    bundles: Sequence[Mapping[str, float]], selectors: Sequence[Mapping[str, str]] | None
) -> list[session_pb2.Bundle]:
    """Converts checked bundles.

    Raises ValueError if a bundle has two conditions on one label, or if the node would ignore a selector.
    """
    connected = session()
    encoded = [
        _encode(bundle, selectors[i] if selectors else {}, standalone=not connected.network_address)
        for i, bundle in enumerate(bundles)
    ]
    if not connected.bundle_selectors and any(bundle.label_selector for bundle in encoded):
        raise ValueError(
            "a bundle chooses its node, which this program's node is too old to support: upgrade the cluster"
        )
    return encoded


def _encode(bundle: Mapping[str, float], selector: Mapping[str, str], *, standalone: bool) -> session_pb2.Bundle:
    out = session_pb2.Bundle(label_selector=selector)
    for name, quantity in bundle.items():
        if options.selects_node(name, quantity):
            out.node_resources[name] = options.units(quantity)
            if standalone and name in options.machine_names():
                continue  # The only node is the one that is named.
            label, condition = options.node_selector(name)
            if out.label_selector.get(label, condition) != condition:
                raise ValueError(
                    f"the bundle {dict(bundle)!r} has two conditions on the label {label}: "
                    f"{out.label_selector[label]} and {condition}"
                )
            out.label_selector[label] = condition
        elif quantity:
            out.resources[name] = int(quantity) if name == "memory" else options.units(quantity)
    if not out.resources:
        out.resources["CPU"] = 0  # Between nodes, a bundle without entries stands for a bundle on another node.
    return out


def decode_bundle(bundle: session_pb2.Bundle) -> dict[str, float]:
    """Returns the quantities that the program has asked for, by name."""
    units = {**bundle.resources, **bundle.node_resources}
    return {
        name: float(amount) if name == "memory" else amount / options.UNITS for name, amount in units.items() if amount
    }
