"""A node is lost while a result is read, and a function gives other output when its blocks are computed again.

No row is lost or repeated.
"""

import traceback
from types import SimpleNamespace

import numpy as np
import pytest

import mobula
from mobula import data
from mobula.exceptions import ObjectLostError

pytestmark = pytest.mark.timeout(360)

ROWS = 80_000


def plans(draws):
    """Returns datasets by name.

    ``draws`` returns a random generator, which gives other numbers once the node is lost.
    """
    numbers = data.range(ROWS, override_num_blocks=1)
    numbers.context.target_max_block_size = 2 << 20
    numbers.context.execution_options.resource_limits = data.ExecutionResources(cpu=2)

    def wide(batch):
        return {**batch, "wide": np.zeros((len(batch["id"]), 8))}

    def uneven_groups(batch):
        keys = np.concatenate([np.arange(ROWS // 2), draws().integers(ROWS // 2, size=ROWS // 2)])
        return {**batch, "key": np.sort(keys)}

    # A permutation gives each partition the same number of rows each time, so counting rows does not reveal the change.
    keyed = numbers.map_batches(lambda batch: {**batch, "key": draws().permutation(ROWS)})
    scored = numbers.map_batches(lambda batch: {**batch, "score": draws().random(ROWS)})
    chosen = numbers.map_batches(lambda batch: {"id": batch["id"][draws().random(ROWS) < 0.9]})
    return {
        "sort": keyed.sort("key"),
        "join in one partition": keyed.join(numbers.map_batches(wide), on="key", right_on="id", num_partitions=1),
        "aggregation": numbers.map_batches(uneven_groups).groupby("key", 2).count(),
        "random choice of rows": chosen.map_batches(wide, batch_size=1000),
        "fixed key": scored.sort("id", descending=True),
    }


@pytest.fixture(scope="module")
def after_loss(module_cluster, tmp_path_factory):
    """Reads the first block of each dataset, removes the node that has all blocks, and reads on.

    Has the blocks or the error for each.
    """
    lost = tmp_path_factory.mktemp("node") / "lost"
    module_cluster.add_node(num_cpus=0)
    # if a run found few free CPUs, its tasks would reserve none and could run on the head
    other = module_cluster.add_node(num_cpus=8)
    with mobula.init(address=module_cluster.address):
        kept = {
            name: plan.materialize() for name, plan in plans(lambda: np.random.default_rng(int(lost.exists()))).items()
        }
        assert all(dataset.num_blocks() > 1 for dataset in kept.values())
        readers = {
            name: iter(dataset.iter_batches(batch_size=None, batch_format="pandas")) for name, dataset in kept.items()
        }
        outcomes = {name: SimpleNamespace(blocks=[next(reader)], error=None) for name, reader in readers.items()}
        lost.touch()
        module_cluster.remove_node(other)
        module_cluster.add_node(num_cpus=2)
        for name, reader in readers.items():
            try:
                outcomes[name].blocks += reader
            except (data.RecomputationError, ObjectLostError) as error:
                outcomes[name].error = error
    return outcomes


@pytest.mark.parametrize("name", ["sort", "join in one partition", "aggregation", "random choice of rows"])
def test_blocks_that_do_not_continue_those_that_were_read_are_an_error(after_loss, name):
    error = after_loss[name].error
    assert error is not None and "other keys for a sort, a group or a join" in "".join(
        traceback.format_exception_only(error)
    )


def test_a_sort_by_a_fixed_key_goes_on_although_other_columns_change(after_loss):
    outcome = after_loss["fixed key"]
    assert outcome.error is None
    assert np.array_equal(np.concatenate([block["id"] for block in outcome.blocks]), np.arange(ROWS)[::-1])
