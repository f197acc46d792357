"""Matrix: its command starts a head and a worker node, deploys its sample application, and stops the cluster."""
# requires: fair-matrix[ray]==0.2.6

import json
import subprocess
import time
import urllib.request
from pathlib import Path


def matrix(*arguments):
    subprocess.run(["matrix", "--cluster_id", "test", "--matrix_dir", str(Path.cwd()), *arguments], check=True)


def answer():
    port = json.loads(Path("test/head.json").read_text())["http_port"]
    try:
        return json.load(urllib.request.urlopen(f"http://127.0.0.1:{port}/hello"))
    except OSError:
        return None


matrix("start_cluster", "--add_workers", "1", "--local", "{'gpus_per_node': 0, 'cpus_per_task': 2}")
matrix("deploy_applications", "--applications", "[{'app_type': 'hello', 'name': 'hello'}]")
while (reply := answer()) is None:
    time.sleep(0.5)
assert reply == {"result": "Hello"}
matrix("status")
matrix("stop_cluster")
print("OK")
