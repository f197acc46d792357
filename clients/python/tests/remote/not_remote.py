"""The tests that cannot apply to a remote driver, by reason. Each entry is a pattern for a file or a test below tests/."""

NOT_REMOTE = {
    "They test a part of the client without init: alone, against a fake node, or on a session that they open themselves.": [
        "test_arrow_slices.py", "test_declared.py", "test_errors.py", "test_fast.py", "test_gen.py", "test_import_order.py",
        "test_injected_interrupts_frames.py", "test_machine_limits.py", "test_moved_modules.py", "test_msgpack.py", "test_node_watchdog.py",
        "test_session.py", "test_sizes.py", "test_store.py", "test_support.py", "test_takeover.py", "test_values.py", "test_wire.py",
        "test_poller.py", "test_zygote.py",
    ],
    "They test commands or start nodes with commands, and then use the node's directory or its HTTP port.": [
        "test_package*.py", "test_ray_start.py", "test_standing_node.py", "test_submissions*.py", "test_inspect.py", "test_autoscaler.py",
        "switch/*", "test_other_user.py", "test_first_program.py::test_a_programs_own_node_has_the_version_of_its_binary",
        "test_other_nodes.py", "test_reclaiming.py", "test_runtime_env_conda.py", "test_cluster_sharing.py", "test_redeploy.py",
    ],
    "They test the options of a node that init starts, which a remote driver refuses.": ["test_dashboard_options.py", "test_metrics_port.py"],
    "They expect the node that init starts, which this suite replaces with a long-running node.": ["test_auto_address.py"],
    "They put each node and its driver into namespaces.": ["test_random_programs.py", "test_advertised_address.py", "scenarios/*", "hosts/*"],
    "They expect the driver's pid in the state API, which has 0 for a driver on another machine.": [
        "test_util_state.py::test_objects_are_listed", "test_util_state.py::test_nodes_workers_and_jobs_are_listed",
    ],
    "It expects init to return a server's address. A remote driver gets the gateway's address, because it can reach no other.": [
        "test_cluster_addresses.py::test_init_returns_that_address",
    ],
    "It fills a segment, and a remote driver has none.": ["test_platform.py::test_a_value_that_does_not_fit_releases_its_segment"],
    "It limits the process whose pid the session reports, which is the relay.": ["test_util_state_logs.py::test_a_full_disk_stops_no_worker"],
    "It expects the watchdog to name a stopped node. A remote driver has no watchdog, because its relay reports a silent node.": [
        "test_interactive_programs.py::test_a_node_that_is_stopped_is_named_and_the_wait_goes_on",
    ],
    "It expects a relative directory to be below the driver's, which a remote driver's workers do not have.": [
        "test_replay.py::test_pdb_stops_inside_the_function_and_at_its_exception",
    ],
    "It counts the modules that are imported, and sitecustomize.py imports more.": ["test_api_lifecycle.py::test_import_is_light"],
    "They connect through the gateway by themselves.": ["test_breakpoints.py", "test_reconnect.py", "test_remote_driver.py"],
}  # fmt: skip
