"""MLForecast: fit and predict with lightgbm_ray."""
# requires: mlforecast[ray]==1.1.0 ray[train]

import ray
from mlforecast.distributed import DistributedMLForecast
from mlforecast.distributed.models.ray.lgb import RayLGBMForecast
from mlforecast.utils import generate_daily_series

# Ray Data gives pandas columns with Arrow types by default, which LightGBM refuses.
ray.init(num_cpus=4, runtime_env={"env_vars": {"RAY_DATA_ENABLE_ARROW_BACKED_PANDAS_CONVERSION": "0"}})
ray.data.DataContext.get_current().enable_arrow_backed_pandas_conversion = False
series = generate_daily_series(4, min_length=140, max_length=140).astype({"unique_id": str})
future = series.groupby("unique_id").tail(7)
model = DistributedMLForecast(
    models={"predicted": RayLGBMForecast(n_estimators=40, verbosity=-1)}, freq="D", lags=[7], num_partitions=2
)
model.fit(ray.data.from_pandas(series.drop(future.index)))
both = model.predict(7).to_pandas().astype({"unique_id": str, "ds": "datetime64[ns]"}).merge(future)
assert len(both) == 28 and (both.predicted - both.y).abs().mean() < 0.5
print("OK")
