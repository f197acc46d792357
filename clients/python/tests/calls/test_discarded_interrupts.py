"""A cancellation interrupts its task exactly once, even if it arrives inside a finalizer."""

import sys

import pytest
from support.eventually import eventually

import mobula
from mobula._session.process import current, process
from mobula.exceptions import TaskCancelledError

pytestmark = pytest.mark.usefixtures("node")


def cancel_when_ready(task, directory):
    """Runs a task, cancels it once it has made the file "ready", and returns the text of its file "outcome"."""
    ref = task.remote()
    eventually((directory / "ready").exists)
    mobula.cancel(ref)
    with pytest.raises(TaskCancelledError):
        mobula.get(list(ref) if isinstance(ref, mobula.ObjectRefGenerator) else ref, timeout=60)
    return (directory / "outcome").read_text()


def wait_for_interrupt():
    eventually(lambda: False, "an interrupt")


def repeat_cancellation():
    """Delivers the running task's cancellation again. It raises at once if the worker interrupts the task twice."""
    process.session.work.cancel_again(current.get().handle)


def slow_to_free(directory):
    """Returns a class whose finalizer waits for an interrupt."""

    class SlowToFree:
        def __del__(self):
            (directory / "ready").touch()
            wait_for_interrupt()

    return SlowToFree


@pytest.mark.parametrize("finalizers", [1, 3])
def test_a_task_that_is_cancelled_inside_finalizers_is_interrupted_once(tmp_path, finalizers):
    kind = slow_to_free(tmp_path)

    @mobula.remote
    def work():
        try:
            for _ in range(finalizers):
                kind()
            wait_for_interrupt()
        except KeyboardInterrupt:
            repeat_cancellation()
            (tmp_path / "outcome").write_text("cleaned up")
            raise

    assert cancel_when_ready(work, tmp_path) == "cleaned up"


def test_a_generator_that_is_closed_at_its_next_item_is_not_interrupted_again(tmp_path):
    kind = slow_to_free(tmp_path)

    @mobula.remote
    def work():
        try:
            kind()
            while True:
                yield 0
        finally:
            repeat_cancellation()
            (tmp_path / "outcome").write_text("cleaned up")

    assert cancel_when_ready(work, tmp_path) == "cleaned up"


def test_a_task_without_a_hook_is_interrupted(tmp_path):
    kind = slow_to_free(tmp_path)

    @mobula.remote(max_calls=1, runtime_env={"env_vars": {"NEW_WORKER": "1"}})
    def work():
        sys.unraisablehook = None
        try:
            kind()
            wait_for_interrupt()
        except KeyboardInterrupt:
            (tmp_path / "outcome").write_text("cleaned up")
            raise

    assert cancel_when_ready(work, tmp_path) == "cleaned up"


def test_the_hook_of_a_program_gets_all_reports_but_that_of_the_cancellation(tmp_path):
    kind = slow_to_free(tmp_path)

    class Faulty:
        def __del__(self):
            raise KeyboardInterrupt

    @mobula.remote(max_calls=1)
    def work():
        reports = []
        sys.unraisablehook = lambda report: reports.append(report.exc_type.__name__)
        try:
            kind()
            wait_for_interrupt()
        finally:
            Faulty()
            repeat_cancellation()
            (tmp_path / "outcome").write_text(" ".join(reports))

    assert cancel_when_ready(work, tmp_path) == "KeyboardInterrupt"
