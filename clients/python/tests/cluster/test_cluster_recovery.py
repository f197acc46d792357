"""Detached actors, detached placement groups and streams across faults.

The faults are the loss of a node, a drain, a restart and a restore.
"""

import shutil
import subprocess
import sys

import pytest
from support.nodes import nodes

import mobula
from mobula.util import get_placement_group, placement_group, remove_placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

DEPLOY = """
import sys
import mobula
from mobula.util import placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

@mobula.remote(num_cpus=0, lifetime="detached", max_restarts=1, max_task_retries=-1)
class Part:
    def __init__(self, behind=()):
        self.behind, self.calls = behind, 0

    def words(self):
        import shipped
        return [shipped.WORD] + [word for part in self.behind for word in mobula.get(part.words.remote())]

    def count(self):
        self.calls += 1
        return self.calls

mobula.init(sys.argv[1], namespace="kept", runtime_env={"working_dir": sys.argv[2]})
group = placement_group(eval(sys.argv[3]), name="group", lifetime="detached")
store = Part.options(scheduling_strategy=PlacementGroupSchedulingStrategy(group, 0)).remote()
front = Part.options(name="front").remote([store])
member = Part.options(name="member", scheduling_strategy=PlacementGroupSchedulingStrategy(group, 0)).remote()
mobula.get([front.words.remote(), member.count.remote()])
"""


def deploy(address, folder, bundles):
    (folder / "shipped.py").write_text("WORD = 'shipped'")
    subprocess.run([sys.executable, "-c", DEPLOY, address, str(folder), repr(bundles)], check=True, timeout=120)


def call(name, method):
    return mobula.get(getattr(mobula.get_actor(name), method).remote(), timeout=120)


@pytest.fixture
def cluster(cluster):
    cluster.add_node(num_cpus=1)
    return cluster


@pytest.fixture
def group(binary):
    with nodes(binary) as group:
        yield group
        mobula.shutdown()


@pytest.mark.long
@pytest.mark.parametrize(
    "listen",
    [
        pytest.param(["--listen", "127.0.0.1"], id="cluster"),
        pytest.param([], id="alone", marks=pytest.mark.long),
    ],
)
def test_an_orderly_restart_keeps_detached_actors_and_uses_no_restart(group, tmp_path, listen):
    old = group.start("old", "up", *listen)
    deploy(str(old.directory), tmp_path, [{"CPU": 1}])
    (tmp_path / "shipped.py").unlink()
    for _ in range(2):  # The actors have one restart.
        old.down()
        old.start()
        mobula.init(str(old.directory), namespace="kept")
        assert call("front", "words") == ["shipped"] * 2
        assert call("member", "count") == 1
        mobula.shutdown()


@pytest.mark.long
def test_a_restored_cluster_restarts_detached_actors_only_on_request(group, tmp_path):
    old = group.start("old", "up")
    deploy(str(old.directory), tmp_path, [{"CPU": 1}])
    old.down()  # It waits until all is stored.
    old.start()
    old.must("backup", f"{group.directory}/file")
    for flags in ([], ["--restart-detached"]):
        old.must("restore", f"{group.directory}/file", "--dir", f"{group.directory}/new", *flags)
        new = group.start("new", "up")
        mobula.init(str(new.directory), namespace="kept")
        if flags:
            assert call("front", "words") == ["shipped"] * 2
        else:
            with pytest.raises(ValueError, match="front"):
                mobula.get_actor("front")
            assert {a["state"] for a in new.query("list", "actors")["actors"]} == {"dead"}
        mobula.shutdown()
        new.down()
        shutil.rmtree(new.directory)


@pytest.mark.long
@pytest.mark.parametrize("how", ["drain", pytest.param("kill", marks=[pytest.mark.long, pytest.mark.short_lease])])
def test_detached_actors_and_groups_outlive_the_node_of_their_creator(cluster, binary, tmp_path, how):
    creator = cluster.add_node(num_cpus=1)
    far = cluster.add_node(num_cpus=1, resources={"far": 1})
    deploy(creator.directory, tmp_path, [{"CPU": 1, "far": 1}])
    cluster.connect(namespace="kept")
    if how == "drain":
        subprocess.run([binary, "drain", creator.node_id, "--address", far.directory], check=True, timeout=120)
    else:
        cluster.remove_node(creator, allow_graceful=False)

    assert call("front", "words") == ["shipped"] * 2
    assert call("member", "count") == 2  # It has kept running in its bundle.
    group = get_placement_group("group")
    where = mobula.remote(scheduling_strategy=PlacementGroupSchedulingStrategy(group))(
        lambda: mobula.get_runtime_context().get_node_id()
    )
    assert mobula.get(where.remote(), timeout=120) == far.node_id
    remove_placement_group(group)
    assert placement_group([{"far": 1}]).wait(120)


@pytest.mark.short_lease
def test_streams_with_back_pressure_resume_after_their_node_is_lost(cluster):
    first = cluster.add_node(num_cpus=2, resources={"spot": 2})
    cluster.connect()

    @mobula.remote(resources={"spot": 1}, _generator_backpressure_num_objects=2)
    def task():
        yield from range(12)

    @mobula.remote(resources={"spot": 1}, max_restarts=1, max_task_retries=1)
    class Source:
        @mobula.method(_generator_backpressure_num_objects=2)
        def items(self):
            yield from range(12)

    source = Source.remote()
    streams = [task.remote(), source.items.remote()]
    read = [[mobula.get(next(stream)) for _ in range(5)] for stream in streams]
    cluster.add_node(num_cpus=2, resources={"spot": 2})
    cluster.remove_node(first, allow_graceful=False)
    for items, stream in zip(read, streams, strict=True):
        assert items + [mobula.get(ref) for ref in stream] == list(range(12))
