"""Serves JSON and a stream over HTTP, and prints the status as YAML."""

import http.client
import socket
import subprocess
import sys

import yaml
from starlette.requests import Request
from starlette.responses import StreamingResponse

import mobula
from mobula import serve


@serve.deployment
class Adder:
    async def __call__(self, request: Request) -> object:
        return {"sum": sum(await request.json())} if request.method == "POST" else StreamingResponse(iter("abc"))


# While this socket is bound, the system gives its port to no other program. It does not listen, so the proxy can use
# the port.
reserved = socket.socket()
reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
reserved.bind(("127.0.0.1", 0))
mobula.init(num_cpus=2)
serve.start(http_options={"port": reserved.getsockname()[1]})
serve.run(Adder.bind())
connection = http.client.HTTPConnection(*reserved.getsockname())
connection.request("POST", "/", "[1, 2]")
assert connection.getresponse().read() == b'{"sum":3}'
connection.request("GET", "/")
assert connection.getresponse().read() == b"abc"
status = yaml.safe_load(subprocess.check_output([sys.executable, "-m", "mobula.serve", "status", "--address", "auto"]))
assert status["applications"]["default"]["status"] == "RUNNING"
