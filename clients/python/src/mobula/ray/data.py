"""Ray's ``ray.data``: the module paths of `mobula.data`."""

from typing import TYPE_CHECKING

from mobula.ray import _library

if TYPE_CHECKING:
    from mobula.data import *  # noqa: F403

_library.declare(
    __name__,
    {
        "": "mobula.data DatasetContext=mobula.data:DataContext DatasetIterator=mobula.data:DataIterator",
        (
            "collate_fn dataset grouped_data iterator read_api _internal.compute _internal.random_config "
            "_internal.savemode"
        ): "mobula.data",
        "aggregate _internal.aggregate": "mobula.data.aggregate",
        "block": (
            "mobula.data.datasource DataBatch=mobula.data.datasource:Batch AggType=mobula.data.aggregate:State "
            "U=mobula.data.aggregate:Result"
        ),
        "checkpoint checkpoint.interfaces": "mobula.data.checkpoint",
        "context": "mobula.data.context DatasetContext=mobula.data:DataContext",
        (
            "datasource datasource.datasink datasource.datasource datasource.partitioning"
        ): "mobula.data.datasource mobula.data",
        "datasource.file_based_datasource datasource.file_datasink": "mobula.data",
        "datasource.filename_provider": "mobula.data.datasource",
        "stats": "mobula.data:DatasetSummary",
        (
            "preprocessors.discretizer preprocessors.hasher preprocessors.tokenizer preprocessors.vectorizer"
        ): "mobula.data.preprocessors",
        "datatype expressions": "mobula.data.expressions",
        "preprocessor preprocessors preprocessors.chain preprocessors.concatenator": "mobula.data.preprocessors",
        "preprocessors.encoder preprocessors.imputer preprocessors.scaler": "mobula.data.preprocessors",
        "_internal.execution.execution_callback": "mobula.data._engine.callbacks:ExecutionCallback",
        "_internal.execution.interfaces": "mobula.data.context mobula.data.datasource:TaskContext",
    },
)
