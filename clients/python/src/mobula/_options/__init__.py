"""What Data, Tune, Train and RL do with each option, config key and hook: none is accepted and then ignored.

A library refuses what it does not implement with ``unsupported``. The modules ``data``, ``tune``, ``train`` and ``rl`` hold the table,
whose format ``table`` describes. Only tests import those five modules.
"""

from __future__ import annotations

BRIDGE_ADVICE = "with Ray installed, `python -m mobula.ray --libraries=ray` runs Ray's own libraries on Mobula"


def unsupported(what: str, advice: str = "", *, error: type[Exception] = ValueError) -> Exception:
    """Returns the error to raise for a feature of Ray's libraries that Mobula's libraries do not have.

    Args:
        what: the feature, with the name that the program used, such as ``"use_fp16=True"`` or ``"the hook custom_loss"``.
        advice: what the program can do instead, without a full stop.
        error: the class of the error.
    """
    return error("; ".join(filter(None, [f"Mobula does not support {what}", advice, BRIDGE_ADVICE])))
