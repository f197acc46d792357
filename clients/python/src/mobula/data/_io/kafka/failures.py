"""Tells the failures that pass by themselves from those that need the user."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from mobula.data._io.kafka.settings import Settings

if TYPE_CHECKING:
    from confluent_kafka import KafkaError

# The client calls only some of these errors retriable. They occur while a broker restarts or a leader changes.
_PASSING = frozenset(
    "_ALL_BROKERS_DOWN _DESTROY_BROKER _NOENT _RESOLVE _TIMED_OUT _TIMED_OUT_QUEUE _TRANSPORT _UNKNOWN_PARTITION "
    "_WAIT_CACHE BROKER_NOT_AVAILABLE FENCED_LEADER_EPOCH KAFKA_STORAGE_ERROR LEADER_NOT_AVAILABLE NETWORK_EXCEPTION "
    "NOT_LEADER_FOR_PARTITION NOT_LEADER_OR_FOLLOWER OFFSET_NOT_AVAILABLE REPLICA_NOT_AVAILABLE REQUEST_TIMED_OUT "
    "UNKNOWN_LEADER_EPOCH UNKNOWN_TOPIC_OR_PART".split()
)
_WITHOUT_CAUSE = ("_ALL_BROKERS_DOWN", "_NOENT", "_TIMED_OUT")
_REFUSALS = frozenset(
    "_AUTHENTICATION CLUSTER_AUTHORIZATION_FAILED SASL_AUTHENTICATION_FAILED TOPIC_AUTHORIZATION_FAILED".split()
)


class Outage:
    """The time for which one client has made no progress, and the last error that it has reported."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._since: float | None = None
        self._cause = ""
        self._refusal = ""

    def watching(self, config: dict[str, object]) -> dict[str, object]:
        """Returns a client's configuration with a callback that records its errors. ``poll`` runs that callback."""
        own = config.get("error_cb")

        def record(error: KafkaError) -> None:
            self._record(error)
            if callable(own):
                own(error)

        return {**config, "error_cb": record}

    def _record(self, error: KafkaError) -> None:
        if error.name() in _REFUSALS:
            self._refusal = error.str()
        elif not self._cause or error.name() not in _WITHOUT_CAUSE:
            self._cause = error.str()

    def tolerate(self, error: KafkaError) -> None:
        """Records an error that passes by itself. Raises OSError for any other error."""
        self._record(error)
        if not self._refusal and not error.retriable() and error.name() not in _PASSING:
            raise OSError(f"Kafka at {self._settings.servers} reports {error.name()}: {error.str()}")

    def end(self) -> None:
        """Records progress."""
        self._since, self._cause, self._refusal = None, "", ""

    def check(self, since: float) -> None:
        """Records that an attempt which began at a monotonic time has made no progress.

        Raises:
            PermissionError: if a broker has refused the credentials.
            ConnectionError: if the outage has lasted too long.
        """
        servers, limit = self._settings.servers, self._settings.outage_timeout_s
        if self._refusal:
            raise PermissionError(
                f"Kafka at {servers} has refused the client: {self._refusal}; check the credentials in consumer_config"
            )
        if self._since is None:
            self._since = since
        if time.monotonic() - self._since >= limit:
            raise ConnectionError(
                f"Kafka at {servers} has not answered for {limit:g} s ({self._cause or 'no error was reported'}); "
                "check that the brokers run, and that every node can reach their advertised addresses"
            )
