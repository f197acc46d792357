"""A class with state answers HTTP requests and calls of its handle."""

import socket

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
serve.start(http_options={"port": port})


@serve.deployment
class Greeter:
    def __init__(self, greeting):
        self.greeting = greeting
        self.count = 0

    def greet(self, name):
        self.count += 1
        return {"text": f"{self.greeting}, {name}", "count": self.count}

    def __call__(self, request):
        return self.greet(request.query_params["name"])


handle = serve.run(Greeter.bind("Hello"))
answer = requests.get(url, params={"name": "Ann"})
assert (answer.status_code, answer.headers["content-type"]) == (200, "application/json")
assert answer.text == '{"text":"Hello, Ann","count":1}'
assert handle.greet.remote("Bob").result() == {"text": "Hello, Bob", "count": 2}
assert requests.get(f"{url}/-/healthz").text == "success"
assert requests.get(f"{url}/-/routes").json() == {"/": "default"}
assert serve.status().applications["default"].status == "RUNNING"
