"""A worker handles a signal that reaches its main thread just before that thread blocks in a system call."""

import _thread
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


def delay_signals(count):
    """Makes the next signals between the threads of this process behave as if they had come just before a wait.

    The handler of such a signal is due, but the system call is not interrupted.
    """
    send = signal.pthread_kill
    delayed = iter(range(count))

    def pthread_kill(thread, number):
        if thread == threading.get_ident() or next(delayed, None) is None:
            send(thread, number)
        else:
            time.sleep(0.2)  # the main thread blocks meanwhile
            _thread.interrupt_main(number)

    signal.pthread_kill = pthread_kill


class Threaded:
    def drain(self, delayed):
        delay_signals(delayed)
        process.worker.terminate()  # as the handler of SIGTERM does
        return os.getpid()


class Async(Threaded):
    async def idle(self):
        pass


@pytest.mark.parametrize("delayed", [1, 3])
@pytest.mark.parametrize(
    ("cls", "options"),
    [(Threaded, {"max_concurrency": 2}), (Async, {}), (Async, {"concurrency_groups": {"other": 1}})],
    ids=["threaded", "async", "grouped"],
)
def test_an_actor_exits_after_its_drain(cls, options, delayed):
    actor = mobula.remote(num_cpus=0, **options)(cls).remote()
    pid = mobula.get(actor.drain.remote(delayed))
    eventually(lambda: not os.path.exists(f"{PROC}/{pid}"), "the exit of the actor's process")


def sleep_while_a_thread_cancels():
    delay_signals(1)
    threading.Thread(target=process.session.work.cancel_again, args=(current.get().handle,)).start()
    time.sleep(100)


def test_a_cancellation_that_another_thread_has_read_interrupts_the_task():
    ref = mobula.remote(max_calls=1, max_retries=0)(sleep_while_a_thread_cancels).remote()
    with pytest.raises(TaskCancelledError):
        mobula.get(ref, timeout=30)
