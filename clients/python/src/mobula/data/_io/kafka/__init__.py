"""Reads Kafka with confluent-kafka: a bounded range of messages, or a stream.

The program asks the brokers for ranges of offsets, and tasks read those ranges. No consumer joins a group or commits an
offset.
"""
