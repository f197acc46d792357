"""Injects the faults of a program, and replaces the nodes that they remove."""

from __future__ import annotations

import signal
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from .cluster import TIMEOUT_S, Cluster, Node
from .program import LONG_S
from .steps import NODE_LOST, Step

_DRAIN_S = 3


class Faults:
    """Runs faults in the background while the program continues. The faults of one slot run one after the other.

    Attributes:
        killed: the ids of the nodes that were killed with SIGKILL.
        history: what has happened, with the time of day as the logs of the nodes have it.
    """

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self._note_loss = (directory / NODE_LOST).touch
        self.killed: set[str] = set()
        self.history: list[str] = []
        self._cluster = cluster
        self._threads = {slot: ThreadPoolExecutor(1) for slot in cluster.nodes}
        self._futures: list[Future[None]] = []

    def begin(self, step: Step) -> None:
        """Starts a fault."""
        self._futures.append(self._threads[step.target].submit(self._inject, step))

    def finish(self) -> None:
        """Waits until all faults are over and each slot has a node again."""
        for thread in self._threads.values():
            thread.shutdown()
        while self._futures:
            self._futures.pop().result()

    def _note(self, node: Node, event: str) -> None:
        now = time.time()
        self.history.append(
            f"{time.strftime('%H:%M:%S', time.localtime(now))}.{int(now % 1 * 1000):03} {node.directory.name} "
            f"({node.id[:8]}): {event}"
        )

    def _inject(self, step: Step) -> None:
        time.sleep(step.delay)
        node = self._cluster.nodes[step.target]
        self._note(node, str(step))
        getattr(self, f"_{step.op}")(step, node)
        self._note(self._cluster.nodes[step.target], "the fault is over")

    def _kill(self, step: Step, node: Node) -> None:
        self._note_loss()
        self.killed.add(node.id)
        node.kill()
        self._cluster.start(node.slot, node.directory if step.flag == "same_directory" else None)

    def _drain(self, step: Step, node: Node) -> None:
        """Drains a node.

        A paused stream or an actor without restarts keeps it from leaving, so it is stopped after a while.
        """
        drain = self._cluster.start(node.slot).run("drain", node.id, f"--timeout={_DRAIN_S}s")
        if drain.returncode:
            self._note(node, f"stopped, because the drain has not finished: {drain.stderr.strip()}")
            self._note_loss()
            node.stop()
        node.process.wait(TIMEOUT_S)

    def _pause(self, step: Step, node: Node) -> None:
        if step.seconds == LONG_S:
            self._note_loss()
        node.process.send_signal(signal.SIGSTOP)
        time.sleep(step.seconds)
        node.process.send_signal(signal.SIGCONT)
        if step.seconds == LONG_S:
            node.await_rejoin()

    def _partition(self, step: Step, node: Node) -> None:
        """Cuts two nodes off from each other. Both still reach the servers, so both keep their leases."""
        if step.seconds == LONG_S:
            self._note_loss()
        self._cluster.network.set_cut(step.target, step.other, True)
        time.sleep(step.seconds)
        self._cluster.network.set_cut(step.target, step.other, False)
