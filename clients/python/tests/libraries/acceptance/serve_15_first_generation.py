"""Backends and an endpoint that splits its traffic 90 to 10. Ray 2 no longer has this API."""
# not on Ray: it has dropped this form

import socket
from collections import Counter

import ray
import requests
from ray import serve

# While this socket is bound, the system gives its port to no other program. It does not listen, so the proxy can use
# the port.
reserved = socket.socket()
reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
reserved.bind(("127.0.0.1", 0))
port = reserved.getsockname()[1]
url = f"http://127.0.0.1:{port}"
ray.init(num_cpus=4)
client = serve.start(http_port=port)


class Model:
    def __init__(self, version):
        self.version = version

    def __call__(self, flask_request):
        return {"version": self.version, "digit": sum(flask_request.json["pixels"]) % 10}


async def newer(starlette_request):
    payload = await starlette_request.json()
    return {"version": 2, "digit": sum(payload["pixels"]) % 10}


client.create_backend("mnist:v1", Model, 1)
client.create_endpoint("mnist", backend="mnist:v1", route="/mnist")
assert requests.get(f"{url}/mnist", json={"pixels": [3, 4]}).json() == {"version": 1, "digit": 7}
assert ray.get(client.get_handle("mnist").remote({"pixels": [5]})) == {"version": 1, "digit": 5}

client.create_backend("mnist:v2", newer)
client.set_traffic("mnist", {"mnist:v1": 0.9, "mnist:v2": 0.1})
versions = Counter(requests.get(f"{url}/mnist", json={"pixels": [1]}).json()["version"] for _ in range(200))
assert 15 <= versions[2] <= 25 and versions[1] + versions[2] == 200, versions
