"""An actor that has no room anywhere waits where it was submitted, and not at a node that is full."""

import mobula
from mobula.cluster_utils import Cluster


def test_an_actor_that_waits_goes_to_the_node_that_joins(binary: str) -> None:
    @mobula.remote(num_cpus=1)
    class Holder:
        def where(self) -> str:
            return mobula.get_runtime_context().get_node_id()

    cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 0})
    try:
        first = cluster.add_node(num_cpus=1)
        mobula.init(cluster.address)
        actors = [Holder.remote(), Holder.remote()]
        places = [actor.where.remote() for actor in actors]
        mobula.wait(places)
        second = cluster.add_node(num_cpus=1)
        assert set(mobula.get(places)) == {first.node_id, second.node_id}
    finally:
        cluster.shutdown()


def test_a_task_is_not_sent_to_a_place_that_an_actor_has_taken(binary: str) -> None:
    @mobula.remote
    def where() -> str:
        return mobula.get_runtime_context().get_node_id()

    @mobula.remote(num_cpus=1)
    class Holder:
        pass

    cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 0})
    try:
        first = cluster.add_node(num_cpus=1)
        mobula.init(cluster.address)
        assert mobula.get(where.remote()) == first.node_id
        holder = Holder.remote()
        mobula.get(holder.__ray_ready__.remote())
        second = cluster.add_node(num_cpus=1)
        assert mobula.get(where.remote(), timeout=60) == second.node_id
    finally:
        cluster.shutdown()
