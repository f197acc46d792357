"""Tells the test on which node and GPU a process would have computed."""

import json
import os
import socket


def record(kind, gpu, **more):
    with open(os.environ["EVENTS"], "a") as file:
        file.write(json.dumps({"kind": kind, "device": f"{socket.gethostname()}:{gpu}", **more}) + "\n")
