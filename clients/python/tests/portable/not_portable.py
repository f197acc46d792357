"""The tests that cannot apply to the portable back end, by reason.

Each entry is a pattern for a file or a test below tests/.
"""

NOT_PORTABLE = {
    "They test the zygote or its preloading. This back end starts each worker as a new Python.": [
        "workers/test_zygote.py",
        "workers/test_preload.py",
        "workers/test_slow_imports.py",
        "workers/test_runtime_env.py::test_workers_can_be_started_anew",
        ("drivers/test_first_program.py::*_has_its_traceback?zygote *"),
        "drivers/test_first_program.py::test_programs_run_on_a_*_without_pidfd_open*",
        "workers/test_devices.py::test_each_set_of_devices_has_one_zygote",
        "oracles/test_like_fresh_processes.py::test_preloaded_packages_*",
    ],
    "They put nodes into namespaces that stand for other machines. This back end serves one machine.": [
        "random_programs/test_random_programs.py",
        "cluster/test_advertised_address.py",
        "scenarios/*",
        "hosts/*",
    ],
    (
        "They create memfds, or use a fake node that asks for them. "
        "test_large_values.py and test_spilling.py use a real node."
    ): [
        "objects/test_store.py",
        "drivers/test_first_program.py::test_shared_memory_is_created_without_the_function_of_the_c_library",
        "objects/test_huge_pages.py",
    ],
    "They need the C extension or busy polling, which are only for Linux.": [
        "session/test_fast.py::test_the_loops_are_those_in_python_when_asked_for",
        "session/test_poller.py::test_the_setting_applies_to_the_driver_and_its_actors?1?",
        "session/test_poller.py::test_a_driver_does_not_poll_while_it_waits_for_several_calls",
    ],
    ("They start a process that leaves its group, which this back end cannot find."): [
        "submissions/test_submissions.py::*?setsid?",
        "workers/test_lasting_subprocesses.py",
    ],
    "They read the stacks of workers, which this back end does not offer.": [
        "observability/test_inspect.py::test_a_busy_task_gives_its_stack_*",
        "observability/test_inspect.py::test_a_suspended_call_of_an_async_actor_has_a_stack",
        "observability/test_inspect.py::test_a_blocking_native_call_shows_*",
    ],
    "They need the use of memory, which this back end does not measure.": [
        "observability/test_metrics_port.py::test_the_node_reports_the_memory_of_its_machine",
        "workers/test_out_of_memory.py",
        "workers/test_memory_limit.py",
        "cluster/test_cluster_memory_limit.py",
        "calls/test_durable.py::test_a_call_that_exceeds_the_memory_limit_has_no_effect",
        "workers/test_leak_guide.py",
        "workers/test_gpu_usage.py",
        "dropin/test_ray_private.py::test_memory_in_use_is_part_of_what_there_is",
    ],
    (
        "They expect the warning to say that the node is stopped. Without /proc, "
        "the warning says only that the node does not answer."
    ): [
        "interactive/test_interactive_programs.py::test_a_node_that_is_stopped_is_named_and_the_wait_goes_on",
        "session/test_node_watchdog.py::test_a_stopped_process_is_distinguished_from_a_sleeping_or_missing_one",
    ],
    "It needs the parent of another process. macOS has a sysctl for that, but Linux has only /proc.": [
        "drivers/test_auto_address.py::test_a_child_prefers_its_parents_node_to_a_newer_one",
    ],
}
