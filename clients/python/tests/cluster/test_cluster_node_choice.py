"""Work goes to the nodes and bundles that suit it, and its values are available on every node."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator

import pytest
from support.eventually import SECONDS

import mobula
from mobula.cluster_utils import Cluster, ClusterNode
from mobula.exceptions import ActorUnschedulableError, TaskUnschedulableError
from mobula.util import placement_group, remove_placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy


def here() -> str:
    return mobula.get_runtime_context().get_node_id()


where = mobula.remote(here)


@mobula.remote(num_cpus=1)
class Resident:
    def node(self) -> str:
        return mobula.get_runtime_context().get_node_id()


def get(ref):
    return mobula.get(ref, timeout=SECONDS)


@pytest.fixture(scope="class")
def cluster() -> Iterator[Cluster]:
    """The driver runs on a node with a GPU, and the other node has none."""
    cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 2, "num_gpus": 1})
    try:
        cluster.add_node(num_cpus=2, resources={"plain": 10})
        mobula.init(address=cluster.address)
        yield cluster
    finally:
        cluster.shutdown()


@pytest.fixture
def plain(cluster: Cluster) -> ClusterNode:
    return cluster.list_all_nodes()[1]


@pytest.mark.usefixtures("cluster")
class TestMixedCluster:
    def test_plain_work_uses_the_gpu_node_only_when_the_other_is_full(
        self, cluster: Cluster, plain: ClusterNode
    ) -> None:
        assert get(where.remote()) == plain.node_id
        actors = []
        nodes = []
        for _ in range(3):
            actors.append(Resident.remote())
            nodes.append(get(actors[-1].node.remote()))
        for actor in actors:
            mobula.kill(actor)
        assert nodes == [plain.node_id, plain.node_id, cluster.head_node.node_id]

    @pytest.mark.long
    def test_plain_actors_leave_the_gpu_bundle_until_no_other_is_free(self) -> None:
        group = placement_group([{"CPU": 1, "GPU": 1}, {"CPU": 1}, {"CPU": 2}])
        get(group.ready())
        role = Resident.options(scheduling_strategy=PlacementGroupSchedulingStrategy(group))
        loaders = [role.remote() for _ in range(3)]
        get([loader.node.remote() for loader in loaders])
        learner = role.options(num_gpus=1).remote()
        get(learner.node.remote())
        mobula.kill(learner)
        get(role.remote().node.remote())
        remove_placement_group(group)

    def test_work_for_an_unknown_node_id_fails(self, plain: ClusterNode) -> None:
        unknown = "ab" * 16
        with pytest.raises(TaskUnschedulableError, match=unknown):
            get(where.options(label_selector={"ray.io/node-id": unknown}).remote())
        with pytest.raises(ActorUnschedulableError):
            get(Resident.options(label_selector={"mobula.dev/node-id": f"in({unknown},other)"}).remote().node.remote())
        assert (
            get(where.options(label_selector={"ray.io/node-id": f"in({unknown},{plain.node_id})"}).remote())
            == plain.node_id
        )

    def test_every_node_reports_an_address_that_init_accepts(self, cluster: Cluster) -> None:
        address = mobula.remote(resources={"plain": 1})(lambda: mobula.get_runtime_context().gcs_address)
        assert get(address.remote()) == mobula.get_runtime_context().gcs_address == cluster.gcs_address
        program = "import mobula, sys; mobula.init(sys.argv[1]); print(len(mobula.nodes()))"
        assert (
            subprocess.check_output(
                [sys.executable, "-c", program, cluster.gcs_address], text=True, timeout=SECONDS
            ).strip()
            == "2"
        )

    @pytest.mark.long
    def test_a_value_with_more_refs_than_fit_in_a_frame_travels_both_ways(self) -> None:
        refs = [mobula.put(i) for i in range(60_000)]
        turn = mobula.remote(resources={"plain": 1})(
            lambda parts: [*reversed(parts), mobula.put(mobula.get(parts[-1]) + 1)]
        )
        result = turn.remote(refs)
        del refs
        assert get(get(result)[-3:]) == [1, 0, 60_000]


@pytest.fixture
def empty_head() -> Iterator[Cluster]:
    cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 0})
    try:
        mobula.init(address=cluster.address)
        yield cluster
    finally:
        cluster.shutdown()


@pytest.mark.long
def test_the_first_task_of_a_function_follows_its_large_argument(empty_head: Cluster) -> None:
    nodes = [empty_head.add_node(num_cpus=1).node_id for _ in range(3)]
    values = [mobula.remote(label_selector={"ray.io/node-id": node})(lambda: bytes(4 << 20)).remote() for node in nodes]
    for node, value in reversed(list(zip(nodes, values, strict=True))):
        assert get(mobula.remote(lambda _, tag=node: mobula.get_runtime_context().get_node_id()).remote(value)) == node


@pytest.mark.long
def test_a_lost_bundle_moves_beside_another_one(empty_head: Cluster) -> None:
    kept = empty_head.add_node(num_cpus=2)
    lost = empty_head.add_node(num_cpus=2)
    group = placement_group([{"CPU": 1}, {"CPU": 1}], strategy="SPREAD")
    bundles = [where.options(scheduling_strategy=PlacementGroupSchedulingStrategy(group, i)) for i in (0, 1)]
    assert sorted(get([bundle.remote() for bundle in bundles])) == sorted([kept.node_id, lost.node_id])
    empty_head.remove_node(lost, allow_graceful=False)
    assert get([bundle.remote() for bundle in bundles]) == [kept.node_id] * 2


@pytest.mark.long
@pytest.mark.parametrize("small", [0, 6000], ids=["an inline result", "a stored result"])
def test_the_items_of_a_dynamic_generator_are_reconstructed(empty_head: Cluster, small: int) -> None:
    @mobula.remote(num_returns="dynamic")
    def tiles(letters: str) -> Iterator[str]:
        yield from (letter * 2_000_000 for letter in letters)
        yield from "." * small

    lost = empty_head.add_node(num_cpus=1)
    result = tiles.remote("abc")
    if small:
        mobula.wait([result], fetch_local=False, timeout=SECONDS)
    else:
        result = mobula.put(get(result))  # Only the items are held from now on.
    empty_head.remove_node(lost, allow_graceful=False)
    empty_head.add_node(num_cpus=1)
    assert "".join(tile[0] for tile in get(list(get(result)))) == "abc" + "." * small
