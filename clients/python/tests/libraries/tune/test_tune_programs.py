"""Whole programs: on a terminal, on several nodes, and what they import."""

import sys

import pytest
from support.terminal import Terminal, place


def test_a_terminal_has_a_live_table_and_ctrl_c_leaves_an_experiment_to_restore(binary):
    program = """
        import threading, mobula
        from mobula import tune

        def train(config):
            if tune.get_checkpoint():
                return {"loss": mobula.get(config["data"])}
            print("a line of trial", "ab"[config["x"]])
            tune.report({"loss": 0.25}, checkpoint=tune.Checkpoint.from_dict({}))
            threading.Event().wait()

        mobula.init(num_cpus=2)
        space = {"x": tune.grid_search([0, 1]), "data": mobula.put(0.125)}
        if tune.Tuner.can_restore("e"):
            tuner = tune.Tuner.restore("e", train, param_space=space)
        else:
            tuner = tune.Tuner(train, param_space=space, run_config=tune.RunConfig(name="e", storage_path="."))
        print([result.metrics["loss"] for result in tuner.fit()])
    """
    with place(binary) as here:
        here.write("main.py", program)
        with Terminal([sys.executable, "main.py"], here, kind="xterm") as terminal:
            terminal.expect(r"RUNNING +0 +0.25 [^\n]*\n\S+ +RUNNING +1 +0.25 ")
            terminal.interrupt()
            assert terminal.wait() == 0
            assert all(
                words in terminal.text for words in ("a line of trial b", "2 paused", "Tuner.restore(", "[0.25, 0.25]")
            ), terminal.text
        plain = here.run("main.py")
        assert "(x=1) ended: loss=0.125" in plain and plain.endswith("[0.125, 0.125]\n") and "\x1b" not in plain


@pytest.mark.short_lease
def test_a_trial_goes_on_at_another_node_when_its_own_is_lost(binary):
    program = """
        import mobula
        from mobula import tune
        from mobula.cluster_utils import Cluster

        def train(config):
            checkpoint = tune.get_checkpoint()
            for step in range(checkpoint.to_dict()["step"] + 1 if checkpoint else 1, 4):
                tune.report({"node": mobula.get_runtime_context().get_node_id()},
                    checkpoint=tune.Checkpoint.from_dict({"step": step}))

        class Outage(tune.Callback):
            def on_trial_result(self, iteration, trials, trial, result, **info):
                seen.append(result["node"])
                if len(seen) == 2:
                    cluster.add_node(num_cpus=1)
                    cluster.remove_node(first, allow_graceful=False)

        seen, cluster = [], Cluster(initialize_head=True, head_node_args={"num_cpus": 0})
        first = cluster.add_node(num_cpus=1)
        mobula.init(address=cluster.address)
        tune.run(train, storage_path=".", max_failures=3, callbacks=[Outage()])
        assert len(seen) == 3 and seen[0] == seen[1] != seen[2], seen
        mobula.shutdown()
        cluster.shutdown()
    """
    with place(binary) as here:
        here.write("main.py", program)
        assert "starts again after failure 1" in here.run("main.py")


def test_nothing_large_is_imported_and_a_trial_finds_tune_loaded(binary):
    program = """
        import sys
        import ray
        from ray import air, tune
        from ray.air import session
        from ray.tune.search.optuna import OptunaSearch

        def large():
            return sorted({"numpy", "pandas", "pyarrow", "torch", "optuna"} & set(sys.modules))

        def train(config):
            session.report({"large": large(), "id": session.get_trial_id()})

        assert ray.get(ray.remote(lambda: "mobula.tune" in sys.modules).remote())
        (result,) = tune.Tuner(train, run_config=air.RunConfig(local_dir=".")).fit()
        assert result.metrics["large"] == large() == [] and result.metrics["id"] == result.metrics["trial_id"]
    """
    with place(binary) as here:
        here.write("main.py", program)
        here.run("-m", "mobula.ray", "main.py")
