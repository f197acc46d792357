"""Reads messages from the mock broker that is part of Kafka's client."""

from confluent_kafka import Producer

from mobula.data import streaming

producer = Producer({"test.mock.num.brokers": 1})
for value in b"a", b"b":
    producer.produce("letters", value, partition=0)
assert producer.flush(60) == 0
[broker] = producer.list_topics(timeout=60).brokers.values()

# The mock does not describe topics, so the program does only what a task does.
source = streaming.KafkaSource("letters", bootstrap_servers=f"{broker.host}:{broker.port}")
[block] = source.read("letters/0/any", 0, 2)
assert block["value"].to_pylist() == [b"a", b"b"]
