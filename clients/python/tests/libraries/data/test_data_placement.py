"""Readers and writers that need the node of the program run there."""

import mobula
from mobula import data
from mobula.data.datasource import BlockMetadata
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy


def test_local_paths_and_undistributed_hooks_use_the_node_of_the_program(cluster, tmp_path):
    def node_id():
        return mobula.get_runtime_context().get_node_id()

    class Files(data.FileBasedDatasource):
        def _read_stream(self, f, path):
            yield {"node": [node_id()]}

    class Source(data.Datasource):
        supports_distributed_reads = False

        def get_read_tasks(self, parallelism):
            return [data.ReadTask(lambda: [{"node": [node_id()]}], BlockMetadata())]

    class Sink(data.RowBasedFileDatasink):
        def write_row_to_file(self, row, file):
            file.write(node_id().encode())

    cluster.add_node(num_cpus=1)
    elsewhere = {
        "scheduling_strategy": NodeAffinitySchedulingStrategy(cluster.add_node(num_cpus=1).node_id, soft=False)
    }
    with mobula.init(address=cluster.address):
        sink = Sink(f"local://{tmp_path}")
        data.range(1).write_datasink(sink, **elsewhere)
        assert not sink.supports_distributed_writes and [path.read_text() for path in tmp_path.iterdir()] == [node_id()]
        assert data.read_datasource(Source(), **elsewhere).take_all() == [{"node": node_id()}]
        assert data.read_datasource(Files(f"local://{tmp_path}"), **elsewhere).take_all() == [{"node": node_id()}]
        assert data.read_datasource(Files(tmp_path), **elsewhere).take_all() != [{"node": node_id()}]
        assert data.read_text(f"local://{tmp_path}")._plan.compute.options["scheduling_strategy"].node_id == node_id()
