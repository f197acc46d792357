"""Sends numbered messages at a steady rate, from a process of its own."""

import contextlib
import subprocess
import sys
import threading
import time

from confluent_kafka import Producer

MESSAGE_BYTES = 100


def encode(number):
    """Returns a message with its number and the current time."""
    return f"{number} {time.time():.6f} ".encode().ljust(MESSAGE_BYTES, b".")


def number_of(message):
    return int(message.split(b" ", 1)[0])


def age_of(message):
    """Returns the seconds since a message was sent."""
    return time.time() - float(message.split(b" ", 2)[1])


class Sender:
    def __init__(self, process):
        self._process = process
        self.pid = process.pid

    def finish(self):
        """Stops sending, and returns the number of messages once the broker has them all."""
        output, _ = self._process.communicate(timeout=300)
        assert self._process.returncode == 0, "a message was not delivered"
        return int(output)


@contextlib.contextmanager
def sending(address, topic, rate):
    """Yields a sender of ``rate`` messages a second, numbered from 0."""
    command = [sys.executable, __file__, address, topic, str(rate)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            yield Sender(process)
        finally:
            process.kill()


def send(address, topic, rate):
    failures = []
    settings = {"enable.idempotence": True, "message.timeout.ms": 0, "reconnect.backoff.max.ms": 500, "log_level": 0}
    reports = {"delivery.report.only.error": True, "on_delivery": lambda error, _: failures.append(error)}
    producer = Producer({"bootstrap.servers": address, **settings, **reports})
    input_is_open = threading.Thread(target=sys.stdin.read)
    input_is_open.start()
    began, sent = time.monotonic(), 0
    while input_is_open.is_alive():
        while sent < (time.monotonic() - began) * rate:
            producer.produce(topic, encode(sent), key=str(sent))
            sent += 1
        producer.poll(0.005)
    assert producer.flush(240) == 0 and not failures, failures
    print(sent)


if __name__ == "__main__":
    send(sys.argv[1], sys.argv[2], int(sys.argv[3]))
