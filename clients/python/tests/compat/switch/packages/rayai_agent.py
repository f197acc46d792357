"""rayai: its command serves an agent, whose tool runs as a task. With a newer FastAPI, it fails on Ray too."""
# requires: rayai==0.1.3 fastapi<0.125 protobuf<7
# conda: python=3.12

import json
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

AGENT = '''
import rayai


@rayai.tool(num_cpus=0.5)
def shout(text: str) -> str:
    """Returns the text in capitals."""
    return text.upper()


class Crier(rayai.Agent):
    tools = [shout]

    async def run(self, query: str) -> str:
        return await self.call_tool("shout", text=query)


rayai.serve(Crier, name="crier")
'''
Path("agents/crier").mkdir(parents=True)
Path("agents/crier/agent.py").write_text(AGENT)


def ask(query):
    body = json.dumps({"query": query}).encode()
    request = urllib.request.Request("http://127.0.0.1:8000/agents/crier/", body, {"Content-Type": "application/json"})
    try:
        return json.load(urllib.request.urlopen(request))
    except urllib.error.HTTPError as error:
        assert error.code == 404, error.read()
        return None
    except OSError:
        return None


subprocess.run(["rayai", "analytics", "off"], check=True)
server = subprocess.Popen(["rayai", "up"])
while (answer := ask("hello")) is None:
    assert server.poll() is None
    time.sleep(0.5)
assert answer["response"] == "HELLO", answer
server.terminate()
server.wait()
print("OK")
