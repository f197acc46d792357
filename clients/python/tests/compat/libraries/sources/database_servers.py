"""PostgreSQL and MySQL on loopback."""

import contextlib
import getpass
import os
import shutil
import socket
import subprocess
from pathlib import Path

from support.eventually import eventually

PACKET_BYTES = 4 << 20
WRITE_TIMEOUT_SECONDS = 2


def program(name):
    """Returns the real path of a program, beside which it finds its other files."""
    found = shutil.which(name)
    assert found, f"{name} is not on PATH: run make database-test"
    return Path(found).resolve()


@contextlib.contextmanager
def serving(directory, command, ready):
    """Runs the command that a function returns for a free port, and yields that port."""
    # While this socket is bound, the system gives its port to no other program. It does not listen, so the server can.
    with socket.socket() as reserved, open(directory / "log", "w") as log:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        server = subprocess.Popen(command(port), stdout=log, stderr=log)
        try:
            eventually(lambda: server.poll() is not None or ready in (directory / "log").read_text(), "the server")
            assert server.poll() is None, (directory / "log").read_text()
            yield port
        finally:
            server.terminate()
            server.wait()


def postgres(directory):
    """Returns a context in which PostgreSQL runs, with the user "tester"."""
    # PostgreSQL refuses to run as root, so it gets an ordinary user in a new namespace.
    as_user = [] if os.geteuid() else ["unshare", "--map-user=1000", "--map-group=1000"]
    initdb = program("initdb")
    server = initdb.with_name("postgres")
    setup = ["--no-sync", "--auth=trust", "--username=tester", "--encoding=UTF8", "--locale=C"]
    subprocess.run([*as_user, initdb, *setup, directory / "data"], check=True, capture_output=True)
    settings = ["-D", directory / "data", "-h", "127.0.0.1", "-k", "", "-F"]
    return serving(directory, lambda port: [*as_user, server, *settings, "-p", str(port)], "ready to accept")


def mysql(directory):
    """Returns a context in which MySQL runs, with small limits for a statement and for a client that does not read."""
    common = [program("mysqld"), "--no-defaults", f"--user={getpass.getuser()}", f"--datadir={directory / 'data'}"]
    subprocess.run([*common, "--initialize-insecure"], check=True, capture_output=True)
    settings = [
        *("--bind-address=127.0.0.1", "--socket=socket", "--mysqlx=OFF", "--skip-log-bin"),
        f"--max-allowed-packet={PACKET_BYTES}",
        f"--net-write-timeout={WRITE_TIMEOUT_SECONDS}",
        "--cte-max-recursion-depth=100000",
    ]
    return serving(directory, lambda port: [*common, *settings, f"--port={port}"], "ready for connections")
