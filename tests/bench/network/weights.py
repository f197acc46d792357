"""The driver publishes a new version of a model with ``mobula.util.weights``, and each actor updates its own copy.

The time includes all work of both sides. The bytes of a sample are those of one whole copy.
"""

from __future__ import annotations

import time
from typing import Any

from mobula._network_bench.patterns import Load, Sample
from mobula._network_bench.payload import Payload, compare, payloads
from mobula._network_bench.peer import Peer
from mobula._network_bench.team import Team

_TENSORS = 76
"""distilgpt2 has as many."""
_SPARSE_SHARE = 0.01


def _as_model(words: Any) -> dict[str, Any]:
    import numpy as np

    return {f"layer{number}": part for number, part in enumerate(np.array_split(words, _TENSORS))}


def _step(words: Any, seed: int, share: float) -> None:
    """Moves a share of the weights by up to four of their smallest steps."""
    import numpy as np

    rng = np.random.default_rng(seed)
    count = round(len(words) * share)
    positions = rng.choice(len(words), count, replace=False) if share < 1 else slice(None)
    steps = np.array([-4, -3, -2, -1, 1, 2, 3, 4]).astype(words.dtype)
    words[positions] += steps[rng.integers(len(steps), size=count, dtype=np.uint8)]


def _weights(payload: Payload) -> Any:
    """Returns words of 16 bits, which stand for weights in bfloat16."""
    return payload.array()[: payload.size // 2 * 2].view("u2")


class Sampler(Peer):
    """An actor that also has a model."""

    def load(self, store: Any, payload: Payload) -> None:
        """Creates the first version of the model."""
        self._store, self._words = store, _weights(payload)
        self._model = _as_model(self._words)
        self.update("none")

    def update(self, transfer: str) -> None:
        """Brings the model up to date, which must take the given kind of transfer."""
        update = self._store.update(self._model)
        assert update.transfer == transfer, update

    def verify_model(self, payload: Payload, share: float) -> None:
        """Compares the model with the second version, and drops the model."""
        expected = _weights(payload)
        _step(expected, payload.seed, share)
        compare(self._words, expected)
        del self._store, self._words, self._model


def _update(team: Team, load: Load, share: float, transfer: str) -> Sample:
    from mobula.util.weights import WeightStore  # The other cases also measure checkouts that lack it.

    (payload,) = payloads(1, load.size)
    store, words = WeightStore(), _weights(payload)
    model = _as_model(words)
    store.publish(model)
    team.get([peer.load.remote(store, payload) for peer in team.peers])
    _step(words, payload.seed, share)
    start = time.perf_counter()
    store.publish(model)
    team.get([peer.update.remote(transfer) for peer in team.peers])
    seconds = time.perf_counter() - start
    team.get([peer.verify_model.remote(payload, share) for peer in team.peers])
    return Sample(seconds, load.size)


def sparse_update(team: Team, load: Load) -> Sample:
    """One weight in a hundred has changed."""
    return _update(team, load, _SPARSE_SHARE, "patch")


def dense_update(team: Team, load: Load) -> Sample:
    """Every weight has changed."""
    return _update(team, load, 1, "whole")
