"""An operator runs although its job holds all CPUs of the only node that suits it."""

import pytest

import mobula
from mobula import data
from mobula.cluster_utils import Cluster


@pytest.fixture(scope="module", autouse=True)
def _held_head(binary):
    cluster = Cluster(
        initialize_head=True,
        connect=True,
        head_node_args={"num_cpus": 1, "resources": {"disk": 1}, "labels": {"zone": "a"}},
    )
    try:
        trainer = mobula.remote(num_cpus=1)(type("Trainer", (), {})).remote()
        mobula.get(trainer.__ray_ready__.remote())
        cluster.add_node(num_cpus=1)
        yield
    finally:
        mobula.shutdown()
        cluster.shutdown()


@pytest.mark.parametrize("options", [{"resources": {"disk": 1}}, {"label_selector": {"zone": "a"}}])
def test_only_the_restricted_operator_runs_without_a_cpu(options):
    def note(row):
        return {"item": [*row["item"], mobula.get_runtime_context().get_assigned_resources().get("CPU", 0)]}

    assert list(data.from_items([{"item": [9.0]}]).map(note, **options).map(note).take_all()[0]["item"]) == [9, 0, 1]


def test_local_files_are_written_and_read(tmp_path):
    data.from_items([7]).write_parquet(f"local://{tmp_path}")
    assert data.read_parquet(f"local://{tmp_path}").take_all() == [{"item": 7}]
