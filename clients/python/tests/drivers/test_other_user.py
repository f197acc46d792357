"""A node refuses the programs of another user."""

import subprocess
import sys

import pytest
from support.nodes import nodes

pytestmark = pytest.mark.needs("local driver")

# The program reads the token as the node's user, and becomes another user only while it connects.
PROGRAM = """
import os, socket, sys, mobula

def connect_as_another_user(self, path, connect=socket.socket.connect):
    os.chdir(sys.argv[1])
    os.chmod(".", 0o711)
    os.chmod(path, 0o777)
    os.seteuid(65534)
    try:
        connect(self, os.path.basename(path))
    finally:
        os.seteuid(0)

socket.socket.connect = connect_as_another_user
mobula.init(address=sys.argv[1])
"""


def test_another_user_is_refused_even_with_the_token_and_an_open_socket(binary):
    # The user id does not decide this, because the root of a user namespace may have no other user.
    if (
        subprocess.run(
            [sys.executable, "-c", "import os; os.seteuid(65534); os.seteuid(0)"], capture_output=True
        ).returncode
        != 0
    ):
        pytest.skip("only root can become another user")
    with nodes(binary) as group:
        head = group.start("head", "up")
        done = subprocess.run(
            [sys.executable, "-c", PROGRAM, head.directory], capture_output=True, text=True, timeout=120
        )
    assert done.returncode == 1 and "run the program as the user who started the node" in done.stderr, done.stderr
