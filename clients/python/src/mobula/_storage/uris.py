"""Turns the URIs that users type into file systems and paths, and keeps their secrets out of messages."""

from __future__ import annotations

import re
import threading
from dataclasses import fields
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import unquote

from mobula._storage.retries import retry

if TYPE_CHECKING:
    from _typeshed import DataclassInstance
    from pyarrow.fs import FileSystem

_SCHEMES = ("abfs", "abfss", "file", "gcs", "gs", "hdfs", "s3", "viewfs")
"""In these URIs, the file system does not depend on the key."""
_OPTIONS = re.compile(r"\?([\w.]+=[^?]*)$")
_FILE_OPTIONS = re.compile(r"\?(use_mmap(?:=\w*)?)$")
_STAND_IN = "key"
# A password may have a slash, as AWS's secret keys do. In an abfs URI, a name without a password is the container.
# Digits before a slash are a port, except after the schemes whose hosts are buckets.
_NO_PORT = r"(?:(?<=s3://)|(?<=gs://)|(?<=gcs://))[^/\s:]*:|[^/\s:]*:(?!\d*/)"
_LOGIN = re.compile(rf"(?<=://)(?:(?:{_NO_PORT})[^\s@]*(?:@[^/\s@]*)*|(?<!abfs://)(?<!abfss://)[^/\s]+)@")
# A key may have a space, so after a space a query is known by its first name.
_QUERY = re.compile(r"""(://[^\s?"']*\?|://[^\n?"]*\?(?=\w+=))[^\s"']*[^\s"':,.)]""")


def redact(text: str) -> str:
    """Returns a text whose URIs have neither a login nor a query, which may hold a signature."""
    return _QUERY.sub(r"\1***", _LOGIN.sub("***@", text))


def redacted_repr(settings: DataclassInstance) -> str:
    """Returns the usual repr of a dataclass, with the URIs in its fields redacted."""
    shown = (f"{field.name}={redact(repr(getattr(settings, field.name)))}" for field in fields(settings) if field.repr)
    return f"{type(settings).__qualname__}({', '.join(shown)})"


class Uri(NamedTuple):
    """The parts of a URI.

    Unlike in the standard syntax, any character may be part of the key, and there is no fragment.
    """

    scheme: str
    authority: str
    key: str
    options: str

    @classmethod
    def parse(cls, text: str) -> Uri:
        """Splits a URI.

        A question mark starts the options only before ``name=``. Escapes such as %20 in the key are decoded.
        """
        scheme, _, rest = text.partition("://")
        options = (_FILE_OPTIONS if scheme == "file" else _OPTIONS).search(rest)
        authority, _, key = rest[: options.start() if options else None].partition("/")
        try:
            key = unquote(key, errors="strict")
        except UnicodeDecodeError:  # The percent signs are no escapes, as in "top10%files".
            pass
        return cls(scheme, authority, key, options[1] if options else "")

    @property
    def has_settings(self) -> bool:
        """Whether the URI configures its file system with a password or with options."""
        return bool(self.options) or ":" in self.authority.rpartition("@")[0] or self.has_slash_in_password

    @property
    def has_slash_in_password(self) -> bool:
        """Whether a slash has ended the authority within a password.

        The name of a bucket has no colon, unless it is an ARN.
        """
        is_cut = ":" in self.authority and "@" not in self.authority and "@" in self.key
        return is_cut and self.scheme in ("gcs", "gs", "s3") and not self.authority.startswith("arn:")

    @property
    def path(self) -> str:
        """The bucket or container, followed by the key."""
        login, _, host = self.authority.rpartition("@")
        if self.scheme in ("abfs", "abfss"):
            return f"{login.partition(':')[0]}/{self.key}" if login and ".dfs." in host else self.key
        return f"/{self.key}" if self.scheme in ("file", "hdfs", "viewfs") else f"{host}/{self.key}"


class Resolver:
    """Finds the file systems of URIs.

    The URIs of one bucket share a client, and with it their connections. Threads may share a resolver.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._known: dict[Uri, tuple[FileSystem, str]] = {}  # guarded by _lock

    def resolve(self, text: str) -> tuple[FileSystem, str]:
        """Returns the file system of a URI, and the path within it. Raises ValueError if the URI is invalid."""
        uri = Uri.parse(text)
        if uri.scheme not in _SCHEMES:
            if "#" in text:
                raise ValueError(
                    f"{redact(text)} has a '#', which would end the path: give a file system and the path within it"
                )
            return _from_uri(text, text)
        if uri.has_slash_in_password:
            raise ValueError(f"{redact(text)} is not a valid storage URI. In a password, write '/' as %2F")
        root = uri._replace(key="")
        with self._lock:
            if root not in self._known:
                self._known[root] = _connect(root, text)
            filesystem, prefix = self._known[root]
        return filesystem, (prefix + uri.key).rstrip("/") or prefix


def _connect(root: Uri, given: str) -> tuple[FileSystem, str]:
    """Returns the file system of a bucket, and what precedes a key in its paths."""
    login, _, bucket = root.authority.rpartition("@")
    if root.scheme == "s3" and login == "anonymous":
        from pyarrow import fs

        named, prefix = _connect(root._replace(authority=bucket), given)
        settings = named.__reduce__()[1][0]  # Arrow has no other way to read the region and the endpoint.
        return fs.S3FileSystem(
            anonymous=True, **{name: settings[name] for name in ("region", "scheme", "endpoint_override")}
        ), prefix
    filesystem, path = _from_uri(
        f"{root.scheme}://{root.authority}/{_STAND_IN}{'?' * bool(root.options)}{root.options}", given
    )
    return filesystem, path.removesuffix(_STAND_IN)


def _from_uri(text: str, given: str) -> tuple[FileSystem, str]:
    try:
        from pyarrow import fs
    except ImportError as error:
        raise ImportError("a storage URI needs pyarrow: pip install pyarrow") from error
    try:
        filesystem, path = retry(lambda: fs.FileSystem.from_uri(text), redact(given))
    except ValueError as error:
        reason = redact(str(error).replace(text, given))
        advice = (
            "The options must follow the whole path. In a key, write '?' before 'name=' as %3F. In a password, "
            "write '/' as %2F"
        )
        raise ValueError(f"{redact(given)} is not a valid storage URI ({reason}). {advice}") from None
    return filesystem, path
