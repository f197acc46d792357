"""Settings of Ray Data that cannot change a result do not stop a program."""

import pickle

import pytest

from mobula import data
from mobula.data import _settings
from mobula.ray.data.context import DatasetContext, ShuffleStrategy


def test_every_hint_can_be_read_and_written(caplog):
    context = DatasetContext()
    for name in (
        *_settings.LOGGING_HINTS,
        *_settings.ENGINE_HINTS,
        "verbose_progress",
        "max_parallelism",
        "target_shuffle_buffer_size",
    ):
        setattr(context, name, getattr(context, name))
    context.shuffle_strategy = ShuffleStrategy.HASH_SHUFFLE
    assert pickle.loads(pickle.dumps(context)).shuffle_strategy == "hash_shuffle"
    assert context.execution_options.actor_locality_enabled and not context.enforce_schemas and not caplog.records


def test_a_nested_hint_belongs_to_one_context():
    context = data.DataContext()
    context.issue_detectors_config.high_memory_detector_config.detection_time_interval_s = -1
    detectors = [
        each.issue_detectors_config.high_memory_detector_config for each in (context.copy(), data.DataContext())
    ]
    assert [each.detection_time_interval_s for each in detectors] == [-1, 30]


def test_an_attribute_that_ray_does_not_have_gives_one_warning(caplog):
    context = data.DataContext()
    assert not hasattr(context, "team")
    context.team = "search"
    context.team = "ads"
    assert context.copy().team == "ads" and caplog.text.count("DataContext.team has no effect") == 1


def test_turning_off_the_casting_of_tensors_gives_a_warning(caplog):
    data.DataContext().enable_tensor_extension_casting = False
    assert "DataContext.enable_tensor_extension_casting = False has no effect" in caplog.text


def test_a_keyword_of_the_constructor_acts_like_an_assignment(caplog):
    options = data.ExecutionOptions(locality_with_output=True)
    context = data.DataContext(use_polars=True, execution_options=options)
    assert context.use_polars and context.execution_options.locality_with_output and not caplog.records
    data.DataContext(enable_tensor_extension_casting=False)
    assert "DataContext.enable_tensor_extension_casting = False has no effect" in caplog.text


def test_a_refused_setting_cannot_be_changed_in_place():
    with pytest.raises(AttributeError, match=r"write_file_retry_on_errors.*--libraries=ray"):
        data.DataContext().write_file_retry_on_errors.append("timeout")


def test_forbidding_pickled_columns_stops_only_a_program_that_has_some(node, tmp_path):
    (tmp_path / "mixed.json").write_text('{"a": 1}\n{"a": "x"}\n')
    with data.DataContext.current(data.DataContext(enable_fallback_to_arrow_object_ext_type=False)):
        cities = data.from_items([{"city": "Oslo"}, {"city": "Lima"}])
        cities.map(lambda row: row).groupby("city").count().write_csv(tmp_path / "out")
        for run in (
            lambda: data.from_items([{"a": object()}]),
            cities.map(lambda row: {"a": object()}).count,
            data.read_json(tmp_path / "mixed.json").count,
        ):
            with pytest.raises(TypeError, match="column 'a' has values that fit no type of Arrow"):
                run()
