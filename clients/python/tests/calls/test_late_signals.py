"""A worker handles a signal that reaches its main thread just before that thread blocks in a system call."""

import _thread
import asyncio
import os
import signal
import threading
import time

import pytest
from support.eventually import eventually
from support.proc import PROC

import mobula
from mobula._session.process import current, process
from mobula.exceptions import TaskCancelledError

pytestmark = pytest.mark.usefixtures("node")


def signal_late(number):
    """Makes the handler of a signal due once the main thread has blocked, and does not interrupt that thread."""
    time.sleep(0.2)
    _thread.interrupt_main(number)


def delay_signals(count):
    """Makes the next signals between the threads of this process behave as if they had come just before a wait."""
    send = signal.pthread_kill
    delayed = iter(range(count))

    def pthread_kill(thread, number):
        if thread == threading.get_ident() or next(delayed, None) is None:
            send(thread, number)
        else:
            signal_late(number)

    signal.pthread_kill = pthread_kill


class Sync:
    def terminate_late(self, told):
        def terminate():
            eventually(told.exists)
            signal_late(signal.SIGTERM)

        threading.Thread(target=terminate).start()
        return os.getpid()


class Async(Sync):
    async def drain(self, delayed):
        delay_signals(delayed)
        process.worker.terminate()  # as the handler of SIGTERM does
        asyncio.get_running_loop().call_soon(time.sleep, 100)  # an idle loop would wake up by itself
        return os.getpid()


SYNC = {"plain": (Sync, {}), "threaded": (Sync, {"max_concurrency": 2})}
ASYNC = {"async": (Async, {}), "grouped": (Async, {"concurrency_groups": {"other": 1}})}


def start(cls, options):
    return mobula.remote(num_cpus=0, **options)(cls).remote()


def await_exits(pids):
    def running():
        return [kind for kind, pid in pids.items() if os.path.exists(f"{PROC}/{pid}")]

    eventually(lambda: not running(), lambda: f"the exit of the actors {running()}")


@pytest.mark.parametrize("delayed", [1, 3])
def test_an_actor_exits_after_its_drain(delayed):
    actors = {kind: start(*how) for kind, how in ASYNC.items()}
    await_exits({kind: mobula.get(actor.drain.remote(delayed)) for kind, actor in actors.items()})


def test_an_idle_actor_handles_sigterm(tmp_path):
    actors = {kind: start(*how) for kind, how in (SYNC | ASYNC).items()}
    pids = {kind: mobula.get(actor.terminate_late.remote(tmp_path / "told")) for kind, actor in actors.items()}
    (tmp_path / "told").touch()
    await_exits(pids)


def sleep_while_a_thread_cancels():
    delay_signals(1)
    threading.Thread(target=process.session.work.cancel_again, args=(current.get().handle,)).start()
    time.sleep(100)


def test_a_cancellation_that_another_thread_has_read_interrupts_the_task():
    ref = mobula.remote(max_calls=1, max_retries=0)(sleep_while_a_thread_cancels).remote()
    with pytest.raises(TaskCancelledError):
        mobula.get(ref, timeout=30)


def sleep_through_a_signal(ready):
    """Misses the node's first signal, and then sleeps."""
    handler = signal.getsignal(signal.SIGURG)
    signal.signal(signal.SIGURG, lambda *_: signal.signal(signal.SIGURG, handler))
    try:
        ready.touch()
        time.sleep(100)
    except KeyboardInterrupt:
        ready.write_text("interrupted")
        raise


def test_the_node_repeats_its_signal(tmp_path):
    ready = tmp_path / "ready"
    ref = mobula.remote(max_calls=1, max_retries=0)(sleep_through_a_signal).remote(ready)
    eventually(ready.exists)
    mobula.cancel(ref)
    with pytest.raises(TaskCancelledError):
        mobula.get(ref, timeout=60)
    assert ready.read_text() == "interrupted"
