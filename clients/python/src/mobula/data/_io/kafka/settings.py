"""The settings with which Kafka's clients connect."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field, fields

from mobula._library_api.ray_options import ray_keywords, refuse_attributes

# Each of these would let a read skip messages, never finish, or move the offsets of a consumer group.
_FIXED: dict[str, object] = {"auto.offset.reset": "error", "enable.auto.commit": False, "enable.partition.eof": True}

_CONSUMER_DEFAULTS: dict[str, object] = {
    "group.id": "mobula-data",  # The client needs one, although it joins no group.
    # The messages of a range exist already. A fetch that waits for later ones only delays the next range.
    "fetch.wait.max.ms": 1,
    # The client fetches beyond the end of a range until its queue is full, and then pauses.
    "queued.max.messages.kbytes": 8192,
    "fetch.queue.backoff.ms": 5,
}


def _called(name: str) -> dict[str, str]:
    return {"setting": name}


@refuse_attributes("sasl_kerberos_domain_name sasl_oauth_token_provider ssl_check_hostname ssl_context")
@ray_keywords(
    refused={
        "sasl_kerberos_domain_name": None,
        "sasl_oauth_token_provider": None,
        "ssl_check_hostname": True,
        "ssl_context": None,
    }
)
@dataclass(slots=True)
class KafkaAuthConfig:
    """The credentials for `read_kafka`, by the names that kafka-python gives them.

    Each attribute is a setting of librdkafka, which ``consumer_config`` takes too. None keeps the setting's default.

    Attributes:
        security_protocol: ``security.protocol``.
        sasl_mechanism: ``sasl.mechanism``.
        sasl_plain_username: ``sasl.username``.
        sasl_plain_password: ``sasl.password``.
        sasl_kerberos_name: ``sasl.kerberos.principal``.
        sasl_kerberos_service_name: ``sasl.kerberos.service.name``.
        ssl_cafile: ``ssl.ca.location``.
        ssl_certfile: ``ssl.certificate.location``.
        ssl_keyfile: ``ssl.key.location``.
        ssl_password: ``ssl.key.password``.
        ssl_ciphers: ``ssl.cipher.suites``.
        ssl_crlfile: ``ssl.crl.location``.
    """

    security_protocol: str | None = field(default=None, metadata=_called("security.protocol"))
    sasl_mechanism: str | None = field(default=None, metadata=_called("sasl.mechanism"))
    sasl_plain_username: str | None = field(default=None, metadata=_called("sasl.username"))
    sasl_plain_password: str | None = field(default=None, metadata=_called("sasl.password"), repr=False)
    sasl_kerberos_name: str | None = field(default=None, metadata=_called("sasl.kerberos.principal"))
    sasl_kerberos_service_name: str | None = field(default=None, metadata=_called("sasl.kerberos.service.name"))
    _: KW_ONLY
    ssl_cafile: str | None = field(default=None, metadata=_called("ssl.ca.location"))
    ssl_certfile: str | None = field(default=None, metadata=_called("ssl.certificate.location"))
    ssl_keyfile: str | None = field(default=None, metadata=_called("ssl.key.location"))
    ssl_password: str | None = field(default=None, metadata=_called("ssl.key.password"), repr=False)
    ssl_ciphers: str | None = field(default=None, metadata=_called("ssl.cipher.suites"))
    ssl_crlfile: str | None = field(default=None, metadata=_called("ssl.crl.location"))


def credentials(auth: KafkaAuthConfig) -> dict[str, object]:
    """Returns the settings of librdkafka that an instance stands for."""
    values = {each.metadata["setting"]: getattr(auth, each.name) for each in fields(auth)}
    return {name: value for name, value in values.items() if value is not None}


@dataclass(frozen=True, slots=True)
class Settings:
    """How to reach a cluster of brokers.

    Attributes:
        servers: the addresses of the first brokers, separated by commas.
        given: the program's own settings, which may contain passwords.
        outage_timeout_s: the seconds for which the brokers may give no answer before that is an error.
    """

    servers: str
    given: Mapping[str, object] = field(repr=False)
    outage_timeout_s: float

    @staticmethod
    def of(servers: str | Sequence[str], config: Mapping[str, object] | None, outage_timeout_s: float) -> Settings:
        """Checks the arguments of a reader."""
        listed = list(servers) if isinstance(servers, Sequence) and not isinstance(servers, str) else [servers]
        if not listed or not all(isinstance(each, str) and ":" in each for each in listed):
            raise ValueError(f'bootstrap_servers must be "host:port" or a list of those, not {servers!r}')
        if (
            isinstance(outage_timeout_s, bool)
            or not isinstance(outage_timeout_s, int | float)
            or not outage_timeout_s > 0
        ):
            raise ValueError(f"outage_timeout_s must be a number of seconds above 0, not {outage_timeout_s!r}")
        joined, given = ",".join(listed), dict(config or {})
        for name in "bootstrap.servers", "metadata.broker.list":
            if given.pop(name, joined) != joined:
                raise ValueError(f"consumer_config cannot change {name}: give the addresses in bootstrap_servers")
        # Programs often set this to the first offset. The range decides where a read starts, so it has no other effect.
        if given.get("auto.offset.reset") in ("earliest", "smallest", "beginning"):
            del given["auto.offset.reset"]
        for name, value in _FIXED.items():
            if str(given.pop(name, value)).lower() != str(value).lower():
                raise ValueError(
                    f"consumer_config cannot change {name} from {value!r}, "
                    "because Mobula chooses the offsets itself and commits none to Kafka"
                )
        return Settings(joined, given, outage_timeout_s)

    @property
    def reads_committed(self) -> bool:
        """Whether the messages of open and aborted transactions are left out."""
        return str(self.given.get("isolation.level")).lower() != "read_uncommitted"

    def for_consumer(self) -> dict[str, object]:
        """Returns the configuration of a consumer."""
        return {**self._shared(), **_CONSUMER_DEFAULTS, **self.given, **_FIXED}

    def for_admin(self) -> dict[str, object]:
        """Returns the configuration of an admin client, which ignores the settings of consumers."""
        consumers_only = ("on_commit",)
        return {**self._shared(), **{name: value for name, value in self.given.items() if name not in consumers_only}}

    def _shared(self) -> dict[str, object]:
        # At a higher level, the client prints a line for each attempt to connect. The errors of Mobula give the cause.
        return {"bootstrap.servers": self.servers, "log_level": 2, "reconnect.backoff.max.ms": 1000}
