"""Requests of 64 clients are batched. When the replica is killed, only those inside it fail."""

import os
import signal
import socket
from concurrent.futures import ThreadPoolExecutor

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

INSIDE = 8
FATAL = 128


@serve.deployment(max_ongoing_requests=INSIDE)
class Doubler:
    @serve.batch(max_batch_size=INSIDE, batch_wait_timeout_s=0.5)
    async def double(self, numbers):
        return [{"double": 2 * n, "batch": len(numbers), "pid": os.getpid()} for n in numbers]

    async def __call__(self, request):
        return await self.double(int(request.query_params["n"]))


def ask(n):
    if n == FATAL:
        os.kill(first, signal.SIGKILL)
    answer = requests.get(url, params={"n": n})
    return answer.json() if answer.ok else None


serve.run(Doubler.bind())
first = ask(0)["pid"]
with ThreadPoolExecutor(64) as clients:
    answers = list(clients.map(ask, range(2 * FATAL)))
assert all(answer["double"] == 2 * n for n, answer in enumerate(answers) if answer)
assert max(answer["batch"] for answer in answers if answer) > 1
assert answers.count(None) <= INSIDE, answers.count(None)
assert (ask(0) or ask(0))["pid"] != first
