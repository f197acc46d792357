"""What a constructor raises is in the error of serve.run. Ray tells it only in the status."""

import socket

import ray
from ray import serve

# While this socket is bound, the system gives its port to no other program. It does not listen, so the proxy can use
# the port.
reserved = socket.socket()
reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
reserved.bind(("127.0.0.1", 0))
port = reserved.getsockname()[1]
ray.init(num_cpus=4)
serve.start(http_options={"port": port})


@serve.deployment(max_constructor_retry_count=2)
class Model:
    def __init__(self):
        raise FileNotFoundError("no model at weights.bin")


try:
    serve.run(Model.bind())
except RuntimeError as error:
    text = str(error)
else:
    raise AssertionError("serve.run has returned")
status = serve.status().applications["default"]
assert status.status == "DEPLOY_FAILED"
assert "no model at weights.bin" in text + str(status), text
