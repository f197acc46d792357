"""NeMo Gym: its command starts a cluster and a server, which joins the cluster and judges programs in tasks."""
# requires: nemo-gym==0.4.0
# conda: python=3.12

import json
import signal
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

URL = "http://127.0.0.1:18080"
server = {
    "entrypoint": "app.py",
    "domain": "coding",
    "host": "127.0.0.1",
    "port": 18080,
    "num_processes": 2,
    "unit_test_timeout_secs": 30,
    "debug": False,
}
config = {
    "judge": {"resources_servers": {"code_gen": server}},
    "uv_venv_dir": str(Path("environments").absolute()),
    "skip_venv_if_present": True,
}
Path("judge.yaml").write_text(json.dumps(config))
# Without a network, NeMo Gym cannot create the server's environment.
environment = Path("environments/resources_servers/code_gen/.venv")
environment.parent.mkdir(parents=True)
environment.symlink_to(sys.prefix)


def reward(code):
    text = {"type": "output_text", "text": f"```python\n{code}\n```", "annotations": []}
    message = {"id": "1", "type": "message", "role": "assistant", "status": "completed", "content": [text]}
    response = {"id": "1", "object": "response", "created_at": 0, "model": "none", "output": [message]}
    body = {
        "responses_create_params": {"input": "Double a number."},
        "response": response | {"parallel_tool_calls": False, "tool_choice": "auto", "tools": []},
        "verifier_metadata": {"unit_tests": {"inputs": ["3\n", "10\n"], "outputs": ["6", "20"]}},
    }
    request = urllib.request.Request(f"{URL}/verify", json.dumps(body).encode(), {"Content-Type": "application/json"})
    return json.load(urllib.request.urlopen(request))["reward"]


def is_up():
    try:
        urllib.request.urlopen(f"{URL}/openapi.json").close()
    except OSError:
        return False
    return True


gym = subprocess.Popen(["gym", "env", "start", "--config", "judge.yaml"])
while not is_up():
    assert gym.poll() is None
    time.sleep(0.5)
assert reward("print(2 * int(input()))") == 1
assert reward("print(3 + int(input()))") == 0
gym.send_signal(signal.SIGINT)
gym.wait()
print("OK")
