"""Runs `vllm serve` with this program's arguments, and sends it concurrent requests."""

import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import requests


def complete(prompt):
    answer = requests.post(
        "http://127.0.0.1:8000/v1/completions", json={"prompt": prompt, "temperature": 0, "max_tokens": 8}
    )
    assert answer.ok, answer.text
    return answer.json()["choices"][0]["text"]


def healthy():
    try:
        return requests.get("http://127.0.0.1:8000/health").ok
    except requests.ConnectionError:
        return False


server = subprocess.Popen(
    ["vllm", "serve", Path("model").absolute(), "--host=127.0.0.1", "--enforce-eager", *sys.argv[1:]]
)
while not healthy():
    assert server.poll() is None, "the server has exited"
    time.sleep(1)
with ThreadPoolExecutor(16) as pool:
    assert set(pool.map(complete, ["Hello"] * 32)) == {Path("expected.txt").read_text()}
server.terminate()
server.wait()
