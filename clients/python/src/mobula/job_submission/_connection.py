"""Finds a Jobs API, and sends requests to it."""

from __future__ import annotations

import base64
import http.client
import json
import os
import ssl
import urllib.error
import urllib.request
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from mobula._program import lookup
from mobula._runtime_env.fields import read_text

_TIMEOUT_S = 120.0
_ADVICE = 'name the dashboard of the cluster, as in JobSubmissionClient("http://HOST:8265")'


class RequestError(RuntimeError):
    """The server has refused a request. Its words are those of Ray's client, which programs search."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(status, text)
        self.status = status

    def __str__(self) -> str:
        return f"Request failed with status code {self.status}: {self.args[1]}"


class _NoRedirects(urllib.request.HTTPRedirectHandler):
    """Makes a redirect an error, because urllib would send the token on to any host."""

    def redirect_request(self, *args: object, **kwargs: object) -> None:
        return None


class Connection:
    """The address of a Jobs API, with the token and the certificates for it."""

    def __init__(self, address: str | None, headers: Mapping[str, str], verify: str | bool) -> None:
        variables = ("RAY_API_SERVER_ADDRESS", "MOBULA_ADDRESS", "RAY_ADDRESS")
        address = address or next(filter(None, map(os.environ.get, variables)), "auto")
        handlers: list[urllib.request.BaseHandler] = [_NoRedirects()]
        if address.startswith(("http://", "https://")):
            self.url = address.rstrip("/")
            token = _ray_token()
            if address.startswith("https://"):
                handlers.append(urllib.request.HTTPSHandler(context=_trusting(verify)))
        elif "://" in address:
            raise ValueError(f"{address} is not the address of a Jobs API: {_ADVICE}")
        else:
            access = _local_access(address)
            self.url = access["url"]
            token = access["token"]
            handlers.append(urllib.request.ProxyHandler({}))
            if access.get("certificate"):
                handlers.append(urllib.request.HTTPSHandler(context=_pinned(base64.b64decode(access["certificate"]))))
        self._opener = urllib.request.build_opener(*handlers)
        self._headers = {**({"Authorization": f"Bearer {token}"} if token else {}), **headers}

    def call(self, method: str, path: str, body: bytes | None = None, content_type: str = "application/json") -> Any:
        """Returns the JSON of an answer, or None if the answer is empty. Raises RequestError or ConnectionError."""
        request = urllib.request.Request(
            self.url + path, body, {"Content-Type": content_type, **self._headers}, method=method
        )
        try:
            try:
                with self._opener.open(request, timeout=_TIMEOUT_S) as answer:
                    text = answer.read()
            except urllib.error.HTTPError as refusal:
                with refusal:
                    raise RequestError(refusal.code, refusal.read(4096).decode(errors="replace").strip()) from None
            return json.loads(text) if text else None
        except (OSError, ValueError, http.client.HTTPException) as e:
            raise ConnectionError(f"Failed to connect to the Jobs API at {self.url}: {e}") from e


def _local_access(address: str) -> dict[str, str]:
    """Returns what a node on this machine has written about its HTTP port."""
    directory = (
        lookup.look_up(address)
        if lookup.needs_lookup(address)
        else address.removeprefix("unix:").removesuffix("/node.sock")
    )
    try:
        return dict(json.loads(Path(directory, "http-api.json").read_bytes()))
    except (FileNotFoundError, NotADirectoryError):
        raise ConnectionError(
            f"no node with a Jobs API runs in {directory}: start one with `mobula up`, or {_ADVICE}"
        ) from None


def _ray_token() -> str:
    """Returns the token from where Ray keeps it, or "" if there is none."""
    if os.environ.get("RAY_AUTH_MODE", "").strip().lower() == "disabled":
        return ""
    if token := os.environ.get("RAY_AUTH_TOKEN", "").strip():
        return token
    path = os.environ.get("RAY_AUTH_TOKEN_PATH")
    default = os.path.expanduser("~/.ray/auth_token")
    return read_text(path or default).strip() if path or os.path.exists(default) else ""


def _trusting(verify: str | bool) -> ssl.SSLContext:
    if isinstance(verify, str):
        return (
            ssl.create_default_context(capath=verify)
            if os.path.isdir(verify)
            else ssl.create_default_context(cafile=verify)
        )
    context = ssl.create_default_context()
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


def _pinned(certificate: bytes) -> ssl.SSLContext:
    """Returns a context that trusts one certificate under any name. A certificate rarely names the loopback address."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.load_verify_locations(cadata=certificate)
    return context
