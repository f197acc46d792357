"""Rustic AI: a guild runs an agent with its Ray engine, exchanges a message with it, and removes it."""
# requires: rusticai-ray==1.4.0 rusticai-core==1.4.1 rusticai-redis==1.4.0
# conda: python=3.13 redis-server

import subprocess
import time

import ray
from rustic_ai.core.agents.testutils import EchoAgent, ProbeAgent
from rustic_ai.core.guild.builders import AgentBuilder, GuildBuilder
from rustic_ai.core.guild.execution.sync.sync_exec_engine import SyncExecutionEngine

redis = subprocess.Popen(["redis-server", "--bind", "127.0.0.1", "--port", "16379", "--save", ""])
ray.init()
echo = AgentBuilder(EchoAgent).set_id("echo").set_name("Echo").set_description("Repeats messages.").build_spec()
guild = (
    GuildBuilder("reef", "Reef", "Has one agent.")
    .set_execution_engine("rustic_ai.ray.RayExecutionEngine")
    .set_messaging(
        "rustic_ai.redis.messaging.backend",
        "RedisMessagingBackend",
        {"redis_client": {"host": "127.0.0.1", "port": 16379}},
    )
    .add_agent_spec(echo)
    .launch("organization")
)
while not guild.is_agent_running("echo"):
    time.sleep(0.5)
assert [agent.name for agent in guild.list_all_running_agents()] == ["Echo"]

spec = AgentBuilder(ProbeAgent).set_name("Probe").set_description("Collects messages.").build_spec()
probe = guild._add_local_agent(spec, SyncExecutionEngine("reef", "organization"))
while not probe.get_messages():
    probe.publish_dict("default_topic", {"word": "hello"})
    time.sleep(1)
answer = probe.get_messages()[0]
assert (answer.sender.name, answer.payload) == ("Echo", {"word": "hello"})

guild.remove_agent("echo")
while guild.is_agent_running("echo"):
    time.sleep(0.5)
guild.shutdown()
redis.terminate()
print("OK")
