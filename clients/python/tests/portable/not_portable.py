"""The tests that cannot apply to the portable back end, by reason. Each entry is a pattern for a file or a test below tests/."""

NOT_PORTABLE = {
    "They test the zygote or its preloading. This back end starts each worker as a new Python.": [
        "test_zygote.py", "test_preload.py", "libraries/test_preloaded_torch.py", "test_runtime_env.py::test_workers_can_be_started_anew",
        "test_first_program.py::*_has_its_traceback?zygote *", "test_first_program.py::test_programs_run_on_a_*_without_pidfd_open*",
    ],
    "They put nodes into namespaces that stand for other machines. This back end serves one machine.": [
        "test_random_programs.py", "test_advertised_address.py", "scenarios/*", "hosts/*",
    ],
    "They test memfds and their seals.": ["test_first_program.py::test_shared_memory_is_created_without_the_function_of_the_c_library"],
    "It expects the C extension to be the default.": ["test_fast.py::test_the_loops_are_those_in_python_when_asked_for"],
    "They read the stacks of workers, which this back end does not offer.": [
        "test_inspect.py::test_a_busy_task_gives_its_stack_*", "test_inspect.py::test_a_suspended_call_of_an_async_actor_has_a_stack",
        "test_inspect.py::test_a_blocking_native_call_shows_*",
    ],
    "They need the use of memory, which this back end does not measure.": [
        "test_metrics_port.py::test_the_node_reports_the_memory_of_its_machine",
    ],
    "It expects the warning to say that the node is stopped. Without /proc, the warning says only that the node does not answer.": [
        "test_interactive_programs.py::test_a_node_that_is_stopped_is_named_and_the_wait_goes_on",
    ],
    "It needs the parent of another process. macOS has a sysctl for that, but Linux has only /proc.": [
        "test_auto_address.py::test_a_child_prefers_its_parents_node_to_a_newer_one",
    ],
}  # fmt: skip
