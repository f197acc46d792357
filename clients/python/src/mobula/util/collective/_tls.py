"""Mutual TLS between the ranks of a group. All ranks have one key, and trust only its certificate."""

from __future__ import annotations

import socket
import ssl
import subprocess
import tempfile

from mobula._library_api.local_node import StartError, find_binary


def create_credentials(seconds: float) -> bytes:
    """Returns a new certificate and its key as PEM, or raises OSError. Python itself cannot create them."""
    try:
        command = [find_binary(), "certificate"]
        return subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=seconds, check=True
        ).stdout
    except (StartError, subprocess.SubprocessError) as e:
        raise OSError(f"create a certificate: {e}") from e


class TLS:
    """Secures the connections of one rank."""

    def __init__(self, credentials: bytes) -> None:
        self._client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._server.num_tickets = 0  # No session is resumed.
        # The module reads keys only from files. Only this user can read the file.
        with tempfile.NamedTemporaryFile() as file:
            file.write(credentials)
            file.flush()
            for context in (self._client, self._server):
                context.minimum_version = ssl.TLSVersion.TLSv1_3
                context.check_hostname = False  # The certificate belongs to the group, and not to a host.
                context.verify_mode = ssl.CERT_REQUIRED
                context.load_cert_chain(file.name)
                context.load_verify_locations(file.name)

    def wrap(self, connection: socket.socket, *, server: bool) -> socket.socket:
        """Runs the handshake, and returns the socket that replaces the connection."""
        return (self._server if server else self._client).wrap_socket(connection, server_side=server)
