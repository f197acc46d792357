"""Runners on several nodes."""

import numpy as np
from rl_worlds import small, weights

import mobula


def test_the_loss_of_a_node_changes_nothing_that_is_learnt(cluster):
    cluster.add_node(num_cpus=1)
    second = cluster.add_node(num_cpus=2)
    mobula.init(address=cluster.address)
    config = small("ES", tree_fan_out=1, adam_epsilon=0.01)
    alone = config.build()
    spread = config.env_runners(num_env_runners=3).build()
    spread.train()
    assert len(set(spread.workers.foreach_worker(lambda _: mobula.get_runtime_context().get_node_id()))) == 2
    cluster.add_node(num_cpus=2)
    cluster.remove_node(second)
    alone.set_state(spread.get_state())
    assert alone.train()["timesteps_total"] == spread.train()["timesteps_total"]
    np.testing.assert_allclose(weights(alone), weights(spread), atol=1e-5)
