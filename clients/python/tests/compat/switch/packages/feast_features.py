"""Feast: historical features from the Ray offline store, and materialization with the Ray engine."""
# requires: feast[ray]==0.68.0

import os
from datetime import UTC, datetime, timedelta

import pandas as pd
from feast import Entity, FeatureStore, FeatureView, Field, FileSource, RepoConfig, ValueType
from feast.types import Int64

# Materialization drops the rows that are older than the time to live.
days = [datetime.now(UTC).replace(microsecond=0) - timedelta(days=ago) for ago in range(5, 0, -1)]
pd.DataFrame({"driver": [1, 1, 2, 2], "trips": [10, 11, 20, 21], "event_timestamp": [days[1], days[3]] * 2}).to_parquet(
    "trips.parquet"
)
config = RepoConfig(
    project="taxis",
    provider="local",
    registry=os.path.abspath("registry.db"),
    online_store={"type": "sqlite", "path": os.path.abspath("online.db")},
    offline_store={"type": "ray", "storage_path": os.path.abspath("storage"), "ray_conf": {"num_cpus": 2}},
    batch_engine={"type": "ray.engine", "max_workers": 2},
    entity_key_serialization_version=3,
)
store = FeatureStore(config=config)
driver = Entity(name="driver", value_type=ValueType.INT64)
source = FileSource(path=os.path.abspath("trips.parquet"), timestamp_field="event_timestamp")
store.apply(
    [
        driver,
        FeatureView(
            name="stats",
            entities=[driver],
            ttl=timedelta(days=9),
            schema=[Field(name="trips", dtype=Int64)],
            source=source,
        ),
    ]
)

wanted = pd.DataFrame({"driver": [1, 2], "event_timestamp": [days[2], days[4]]})
assert store.get_historical_features(wanted, ["stats:trips"]).to_df().sort_values("driver").trips.tolist() == [10, 21]
# Feast keeps the row that is written last, in no fixed order, so each period has one row for each driver.
for start, trips in ((0, [10, 20]), (2, [11, 21])):
    store.materialize(days[start], days[start + 2])
    assert store.get_online_features(["stats:trips"], [{"driver": 1}, {"driver": 2}]).to_dict()["trips"] == trips
print("OK")
