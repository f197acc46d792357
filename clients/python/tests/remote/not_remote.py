"""The tests that cannot apply to a remote driver, by reason.

Each entry is a pattern for a file or a test below tests/.
"""

NOT_REMOTE = {
    ("They test a part of the client without init: alone, against a fake node, "
    "or on a session that they open themselves."): [
        "objects/test_arrow_slices.py", "crosslanguage/test_declared.py", "calls/test_errors.py",
        "session/test_fast.py", "crosslanguage/test_gen.py", "distribution/test_import_order.py",
        "session/test_injected_interrupts_frames.py", "drivers/test_machine_limits.py", "objects/test_moved_modules.py",
        "objects/test_msgpack.py", "session/test_node_watchdog.py", "session/test_session.py", "objects/test_sizes.py",
        "objects/test_store.py", "support/test_support.py", "workers/test_takeover.py", "objects/test_values.py",
        "session/test_wire.py", "session/test_poller.py", "workers/test_zygote.py",
    ],
    "They test commands or start nodes with commands, and then use the node's directory or its HTTP port.": [
        "distribution/test_package.py", "dropin/test_package_compare.py", "dropin/test_ray_start.py",
        "drivers/test_standing_node.py", "submissions/test_submissions*.py", "observability/test_inspect.py",
        "cluster/test_autoscaler.py", "switch/*", "drivers/test_other_user.py",
        "drivers/test_first_program.py::test_a_programs_own_node_has_the_version_of_its_binary",
        "cluster/test_other_nodes.py", "cluster/test_reclaiming.py", "workers/test_runtime_env_conda.py",
        "cluster/test_cluster_sharing.py", "drivers/test_redeploy.py", "cluster/test_orphans.py",
        "workers/test_gpu_usage.py",
        "workers/test_memory_limit.py::test_a_task_over_its_limit_fails_with_its_peak_and_its_limit",
        "workers/test_memory_limit.py::test_a_leaking_actor_shows_its_peak_and_dies_alone",
    ],
    "It tests the entrypoint of a submission, which runs on a node and hands its archives to that node.": [
        "workers/test_runtime_env_identity.py::test_all_nodes_run_the_archive_of_a_submissions_entrypoint",
    ],
    "They test the options of a node that init starts, which a remote driver refuses.": [
        "drivers/test_dashboard_options.py", "observability/test_metrics_port.py",
    ],
    ("They expect the node that init starts, which this suite replaces with a "
    "long-running node."): ["drivers/test_auto_address.py"],
    "They put each node and its driver into namespaces.": [
        "random_programs/test_random_programs.py", "cluster/test_advertised_address.py", "scenarios/*", "hosts/*",
    ],
    "They expect the driver's pid in the state API, which has 0 for a driver on another machine.": [
        "util/test_util_state.py::test_objects_are_listed",
        "util/test_util_state.py::test_nodes_workers_and_jobs_are_listed",
    ],
    ("It expects init to return a server's address. A remote driver gets the gateway's address, "
    "because it can reach no other."): [
        "cluster/test_cluster_addresses.py::test_init_returns_that_address",
    ],
    "It reads the node's logs in the session's directory, which belongs to the relay.": [
        "workers/test_runtime_env_sources.py::test_no_listing_and_no_log_shows_a_login",
    ],
    ("It fills a segment, and a remote "
    "driver has none."): ["drivers/test_platform.py::test_a_value_that_does_not_fit_releases_its_segment"],
    ("It limits the process whose pid the session reports, "
    "which is the relay."): ["util/test_util_state_logs.py::test_a_full_disk_stops_no_worker"],
    ("It expects the watchdog to name a stopped node. A remote driver has no watchdog, "
    "because its relay reports a silent node."): [
        "interactive/test_interactive_programs.py::test_a_node_that_is_stopped_is_named_and_the_wait_goes_on",
    ],
    "It expects a relative directory to be below the driver's, which a remote driver's workers do not have.": [
        "observability/test_replay.py::test_pdb_stops_inside_the_function_and_at_its_exception",
    ],
    ("It counts the modules that are imported, and sitecustomize.py "
    "imports more."): ["drivers/test_api_lifecycle.py::test_import_is_light"],
    "They connect through the gateway by themselves.": [
        "observability/test_breakpoints.py", "drivers/test_reconnect.py", "drivers/test_remote_driver.py",
    ],
}  # fmt: skip
