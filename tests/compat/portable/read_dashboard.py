"""Starts a node with an actor, and makes the calls of the dashboard's pages: ``read_dashboard.py BINARY DIRECTORY``.

It runs under without_linux.py, which kills the node afterwards.
"""

import json
import re
import subprocess
import sys
import urllib.request

import mobula

binary, directory = sys.argv[1:]
started = subprocess.check_output(
    [binary, "up", "--detach", "--dir", directory, "--cpus", "1", "--dashboard-port", "0"], text=True
)
url = re.findall(r"http://\S+", started)[0]
token = subprocess.check_output([binary, "dashboard", "--token", "--address", directory], text=True).strip()
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def fetch(path: str, body: bytes | None = None) -> str:
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    with opener.open(urllib.request.Request(url + path, body, headers), timeout=60) as response:
        return str(response.read(), "utf-8")


def call(method: str, **fields: str) -> str:
    return fetch(f"/api/rpc/{method}", json.dumps(fields).encode())


@mobula.remote
class Greeter:
    def greet(self) -> None:
        pass


mobula.init(address=directory)
greeter = Greeter.remote()
mobula.get(greeter.greet.remote())

assert "<script" in fetch("/")
for method in (
    "ListJobs",
    "ListWorkers",
    "ListEvents",
    "ListLibraries",
    "GetUsage",
    "GetWaiting",
    "SearchLogs",
    "SummarizeMemory",
):
    call(method)
for method in "ListTasks", "ListActors":
    assert "Greeter" in call(method), method
task = json.loads(call("ListTasks"))["tasks"][0]
assert "Greeter" in call("GetProgress", jobId=task["jobId"])
stacks = call("SampleStacks", workerId=task["workerId"])
assert "not available on macOS" in stacks, stacks
