"""Small uses of Ray Data.

What Ray 2.60 or 2.61 answered to each is in ray_data_answers.json; record_ray_data.py writes that file.
"""

import datetime
import fractions
import importlib
import json

import numpy as np
import pandas as pd
import pyarrow as pa


def plain(value):
    """Returns what JSON can hold of an answer, with the kinds of its arrays."""
    if hasattr(value, "take_all"):
        return plain(value.take_all())
    if isinstance(value, pd.DataFrame):
        return {"frame": plain(value.astype(object).where(value.notna(), None).to_dict("list"))}
    if isinstance(value, pa.Table):
        return {"table": plain(value.to_pydict())}
    if isinstance(value, np.ndarray):
        return {value.dtype.name: plain(value.tolist())}
    if isinstance(value, np.generic):
        return plain(value.item())
    if isinstance(value, dict):
        return {str(key): plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [plain(item) for item in value]
    if isinstance(value, float):
        return "nan" if value != value else round(value, 6)
    return value if value is None or isinstance(value, int | str) else str(value)


def answer(case):
    """Returns what a case gives, or which built-in exception it raises."""
    try:
        return plain(case())
    except Exception as error:
        return {"raises": next(kind.__name__ for kind in type(error).__mro__ if kind.__module__ == "builtins")}


def unordered(dataset):
    return sorted(plain(dataset), key=json.dumps)


def cases(package, folder):
    """Returns the cases by name, for "ray" or "mobula.ray". They may write into the folder."""
    d, agg, ex, pre = (
        importlib.import_module(f"{package}.data{name}")
        for name in ("", ".aggregate", ".expressions", ".preprocessors")
    )
    col = ex.col

    def items(rows):
        return d.from_items(rows, override_num_blocks=2)

    def table(**columns):
        return items([dict(zip(columns, row, strict=True)) for row in zip(*columns.values(), strict=True)])

    def sales():
        return table(k=["b", "a", "b", "c", "a"], n=[3, 1, -4, 1, 5], x=[0.5, 1.5, 2.0, 4.0, 8.0])

    def holes():
        return table(k=["a", None, "a", "b", "c"], n=[1, 2, None, None, 7], x=[1.0, float("nan"), 3.0, None, 5.0])

    def joined(how, **options):
        return unordered(table(id=[1, 2], a=["x", "y"]).join(table(id=[2, 3], b=[20, 30]), how, 1, **options))

    def saved(name, dataset, kind, **options):
        getattr(dataset, f"write_{kind}")(f"{folder}/{name}", **options)
        return f"{folder}/{name}"

    def file(name, text):
        (folder / name).write_text(text)
        return str(folder / name)

    def fitted(preprocessor, dataset):
        return preprocessor.fit_transform(dataset), dict(sorted(getattr(preprocessor, "stats_", {}).items()))

    def ids(datasets):
        return [[row["id"] for row in part.take_all()] for part in datasets]

    def texts():
        return table(t=["to be or not to be", "a bee or two", "be"])

    def named(kind, template, dataset=None, **options):
        class Names(importlib.import_module(f"{package}.data.datasource").FilenameProvider):
            def get_filename_for_task(self, write_uuid, task_index):
                return template % task_index

        name = f"named{kind}{len(template)}"
        saved(name, (dataset or sales()).repartition(1), kind, filename_provider=Names(), **options)
        return sorted(str(path.relative_to(folder / name)) for path in (folder / name).rglob("*") if path.is_file())

    def levels():
        return pd.CategoricalDtype(["c", "a"], ordered=True)

    def categories(dataset, name):
        values = dataset.take_batch(5, batch_format="pyarrow")[name]
        return values.to_pylist(), values.type.ordered

    @ex.udf(return_dtype=importlib.import_module(f"{package}.data.datatype").DataType.int64())
    def size(values):
        return pa.array([len(values)] * len(values))

    class Add:
        def __init__(self, amount):
            self.amount = amount

        def __call__(self, batch, times=1):
            return {"id": batch["id"] + self.amount * times}

    def twice(batch):
        yield batch
        yield batch

    day = datetime.datetime(2024, 2, 3, 4, 5, 6)
    return {
        "items": lambda: items([1, 2]),
        "items with other keys": lambda: d.from_items([{"a": 1}, {"b": 2}], override_num_blocks=1),
        "nested items": lambda: table(a=[[1, 2], [3]], b=[{"c": 1}, {"c": 2}], t=[day, day], y=[b"a\0", b"b"]),
        "nested batch": lambda: table(a=[[1, 2], [3]], e=[[1, 2], [3, 4]], b=[{"c": 1}, {"c": 2}]).take_batch(),
        "nested through map_batches": lambda: table(b=[{"c": 1}, {"c": 2}], s=["x", None]).map_batches(lambda b: b),
        "objects": lambda: d.range(2).map(lambda r: {"f": fractions.Fraction(r["id"], 3)}),
        "batch with holes": lambda: holes().take_batch(),
        "batch of pandas": lambda: sales().take_batch(2, batch_format="pandas"),
        "batch of arrow": lambda: sales().take_batch(2, batch_format="pyarrow"),
        "range_tensor": lambda: d.range_tensor(2, shape=(2, 2)),
        "from_numpy": lambda: (d.from_numpy(np.ones((2, 2), "float32")).take_batch(), d.from_numpy(np.arange(2))),
        "ragged tensors": lambda: d.range(2).map(lambda r: {"t": np.ones((r["id"] + 1, 2), "uint8")}).take_batch(),
        "vectors": lambda: d.range(2).map(lambda r: {"t": np.ones(2), "u": np.arange(r["id"] + 1)}),
        "list of vectors": lambda: d.range(2).map_batches(lambda b: {"t": [np.ones(2) for _ in b["id"]]}).take_batch(),
        "list of lists": lambda: d.range(2).map_batches(lambda b: {"t": [[1, 2] for _ in b["id"]]}).take_batch(),
        "from_pandas": lambda: d.from_pandas(pd.DataFrame({"a": [1, 2], "s": ["x", "y"]}, index=[5, 6])),
        "from_arrow": lambda: d.from_arrow([pa.table({"a": [1]}), pa.table({"a": [2]})]).to_pandas(),
        "schema": lambda: (str(sales().schema()), sales().schema().names, sales().schema().types, sales().columns()),
        "empty": lambda: (
            d.range(0).count(),
            d.range(0),
            d.range(3).filter(lambda r: False).sum("id"),
            d.from_items([]).count(),
        ),
        "empty batch": lambda: d.range(0).take_batch(),
        "take_all over its limit": lambda: d.range(5).take_all(2),
        "map": lambda: d.range(2).map(lambda r, a, b: {**r, "y": r["id"] * a + b}, fn_args=(2,), fn_kwargs={"b": 1}),
        "map without a dict": lambda: d.range(1).map(lambda r: 1),
        "flat_map": lambda: d.range(3).flat_map(lambda r: [r] * r["id"]),
        "class": lambda: d.range(3).map_batches(Add, fn_constructor_args=(5,), fn_kwargs={"times": 2}, concurrency=1),
        "generator": lambda: d.range(2, override_num_blocks=1).map_batches(twice),
        "batch sizes": lambda: d.range(10, override_num_blocks=1).map_batches(
            lambda b: {"n": [len(b["id"])]}, batch_size=4
        ),
        "batches over blocks": lambda: d.from_items(list(range(8))).map_batches(
            lambda b: {"n": [len(b["item"])]}, batch_size=4
        ),
        "iter_batches": lambda: (
            list(d.range(5).iter_batches(batch_size=2)),
            list(d.range(5).iter_batches(batch_size=2, drop_last=True)),
        ),
        "columns": lambda: (
            sales().add_column("y", lambda f: f["n"] * 2).drop_columns(["x"]).rename_columns({"k": "key"}).limit(2)
        ),
        "select": lambda: sales().select_columns(["x", "k"]).rename_columns(["p", "q"]).limit(1),
        "filter by text": lambda: sales().filter(expr="n > 0 and k in ['a', 'c']"),
        "filter by expression": lambda: holes().filter(expr=(col("n") > 1) | ~col("k").is_in(["a", "c"])),
        "arithmetic": lambda: sales().with_columns(
            {"p": col("x") / 2, "q": col("n") // 2, "r": col("n") % 3, "s": 1 - col("x"), "t": ex.lit(1)}
        ),
        "division of integers": lambda: sales().with_column("p", col("n") / 2),
        "text expressions": lambda: (
            sales().with_column("k", col("k").str.upper() + "!").with_column("l", col("k").str.len()).limit(1)
        ),
        "time and list expressions": lambda: (
            table(t=[day], a=[[4, 5]]).with_column("t", col("t").dt.month()).with_column("a", col("a").list[1])
        ),
        "union": lambda: d.range(2).union(d.range(1), d.range(1)).count(),
        "zip": lambda: d.range(3).zip(d.range(3, override_num_blocks=1)),
        "zip of other lengths": lambda: d.range(3).zip(d.range(2)),
        "sort": lambda: sales().sort(["k", "n"], descending=[True, False]),
        "sort with holes": lambda: [
            [r["n"] for r in holes().sort("n", descending=down).take_all()] for down in (False, True)
        ],
        "repartition": lambda: [len(b["id"]) for b in d.range(10).repartition(3).iter_batches(batch_size=None)],
        "split": lambda: (
            ids(d.range(8, override_num_blocks=4).split(2)),
            [part.count() for part in d.range(10).split(3, equal=True)],
        ),
        "split_at_indices": lambda: ids(d.range(6).split_at_indices([2, 2, 9])),
        "split_proportionately": lambda: ids(d.range(10).split_proportionately([0.2, 0.55])),
        "train_test_split": lambda: (ids(d.range(10).train_test_split(0.25)), ids(d.range(5).train_test_split(2))),
        "totals": lambda: (
            sales().sum("n"),
            sales().min("k"),
            sales().mean(["n", "x"]),
            sales().std("x"),
            d.range(4).max(),
            sales().sum(["n"]),
        ),
        "totals with holes": lambda: (
            holes().sum("n"),
            holes().sum("n", ignore_nulls=False),
            holes().mean("n"),
            holes().max("x"),
        ),
        "aggregate": lambda: sales().aggregate(
            agg.Count(), agg.AbsMax("n"), agg.Quantile("x", q=0.3), agg.Std("n", ddof=0, alias_name="s")
        ),
        "counts": lambda: holes().aggregate(agg.Count("n"), agg.Count("k", ignore_nulls=True), agg.CountDistinct("k")),
        "percentages": lambda: holes().aggregate(agg.MissingValuePercentage("x"), agg.ZeroPercentage("n")),
        "lists": lambda: table(a=[1, 1]).aggregate(agg.Unique("a"), agg.AsList("a"), agg.ValueCounter("a")),
        "unique": lambda: sorted(holes().unique("k"), key=str),
        "groups": lambda: unordered(
            sales().groupby("k", 1).aggregate(agg.Count(), agg.Sum("n"), agg.Mean("x"), agg.Std("x"), agg.Max("n"))
        ),
        "groups with holes": lambda: unordered(
            holes().groupby("k", 1).aggregate(agg.Sum("n"), agg.Min("n", ignore_nulls=False))
        ),
        "groups of two keys": lambda: unordered(sales().groupby(["k", "n"], 1).sum()),
        "one group": lambda: sales().groupby(None).count(),
        "own aggregation": lambda: unordered(
            sales()
            .groupby("k", 1)
            .aggregate(agg.AggregateFn(lambda k: 1, lambda a, b: a * b, "product", lambda a, row: a * row["n"]))
        ),
        "map_groups": lambda: unordered(
            sales().groupby("k", 1).map_groups(lambda g: {"k": g["k"][:1], "n": [g["n"].sum()]})
        ),
        "inner join": lambda: joined("inner"),
        "full join": lambda: joined("full_outer"),
        "right join": lambda: joined("right_outer"),
        "anti join": lambda: joined("left_anti"),
        "join with suffixes": lambda: table(p=[1], a=[2]).join(
            table(q=[1], a=[3]), "inner", 1, on=("p",), right_on=("q",), right_suffix="_r"
        ),
        "parquet": lambda: unordered(d.read_parquet(saved("p", sales(), "parquet"), columns=["x", "k"])),
        "partitioned parquet": lambda: unordered(d.read_parquet(saved("pp", sales(), "parquet", partition_cols=["n"]))),
        "tensors in parquet": lambda: unordered(
            d.read_parquet(saved("pt", d.range_tensor(2, shape=(1, 2)), "parquet"))
        ),
        "csv": lambda: d.read_csv(file("a.csv", 'a,b,c,d,e\n1,,2024-01-02,true,NA\n,"x,y",2024-01-03,false,1.5\n')),
        "json": lambda: unordered(d.read_json(saved("j", sales(), "json"))),
        "json array": lambda: d.read_json(file("a.json", '[{"a": 1, "b": [1]}, {"a": 2, "b": []}]')),
        "text": lambda: d.read_text(file("a.txt", "one\n\n \ntwo\n")),
        "bytes": lambda: d.read_binary_files(file("a.bin", "one"), include_paths=True).columns(),
        "numpy files": lambda: unordered(d.read_numpy(saved("n", d.range_tensor(2), "numpy", column="data"))),
        "images": lambda: d.read_images(
            saved("i", d.from_numpy(np.ones((1, 4, 4, 3), "uint8")), "images", column="data"), size=(1, 2), mode="L"
        ),
        "missing file": lambda: d.read_csv(f"{folder}/missing.csv"),
        "StandardScaler": lambda: fitted(pre.StandardScaler(["n", "x"]), sales()),
        "MinMaxScaler": lambda: fitted(pre.MinMaxScaler(["n"], output_columns=["m"]), sales()),
        "MaxAbsScaler": lambda: fitted(pre.MaxAbsScaler(["n"]), sales()),
        "LabelEncoder": lambda: fitted(pre.LabelEncoder("k"), sales()),
        "OrdinalEncoder": lambda: (
            pre.OrdinalEncoder(["k"]).fit(sales()).transform_batch(pd.DataFrame({"k": ["c", "z"]}))
        ),
        "OneHotEncoder": lambda: pre.OneHotEncoder(["k"]).fit_transform(sales()).take_batch(2),
        "MultiHotEncoder": lambda: pre.MultiHotEncoder(["k"]).fit_transform(table(k=[["a", "b", "a"], ["c"]])),
        "SimpleImputer": lambda: fitted(pre.SimpleImputer(["x"]), table(x=[1.0, None, 4.0, 1.0])),
        "most frequent": lambda: fitted(pre.SimpleImputer(["k"], "most_frequent"), table(k=["a", None, "b", "a"])),
        "Normalizer": lambda: pre.Normalizer(["n", "x"], "l1").transform(sales()),
        "PowerTransformer": lambda: pre.PowerTransformer(["x"], 0.5).transform(table(x=[-2.0, 3.0])),
        "Tokenizer": lambda: pre.Tokenizer(["k"]).transform(table(k=["a b", "c"])),
        "UniformKBinsDiscretizer": lambda: pre.UniformKBinsDiscretizer(["x"], 3).fit_transform(sales()),
        "Chain": lambda: (
            pre.Chain(pre.MinMaxScaler(["x"]), pre.Concatenator(["n", "x"], dtype=np.float32))
            .fit_transform(sales())
            .take_batch(2)
        ),
        "CountVectorizer": lambda: (
            pre.CountVectorizer(["t"])
            .fit(texts())
            .transform_batch(pd.DataFrame({"t": ["be be to or or or not two two x"]}))
            .map(list)
        ),
        "CountVectorizer with options": lambda: (
            pre.CountVectorizer(["t"], tokenization_fn=list, max_features=3).fit(texts()).stats_
        ),
        "HashingVectorizer": lambda: pre.HashingVectorizer(["t"], 7).transform(texts()),
        "HashingVectorizer with options": lambda: pre.HashingVectorizer(
            ["t"], 5, tokenization_fn=list, output_columns=["v"]
        ).transform(texts()),
        "FeatureHasher": lambda: pre.FeatureHasher(["a", "b", "c"], 2, "v").transform(
            table(a=[1, 2], b=[10, 20], c=[100, 0])
        ),
        "Categorizer with dtypes": lambda: categories(
            pre.Categorizer(["k"], dtypes={"k": levels()}).fit_transform(table(k=["a", "c"])), "k"
        ),
        "labels of bins": lambda: categories(
            pre.UniformKBinsDiscretizer(["x"], 2, dtypes={"x": levels()}).fit_transform(sales()), "x"
        ),
        "repeated edges": lambda: pre.CustomKBinsDiscretizer(["x"], [0, 2, 2, 9], duplicates="drop").transform(sales()),
        "fit_status": lambda: [
            each.fit_status().value
            for each in (
                pre.Tokenizer(["k"]),
                pre.MinMaxScaler(["x"]),
                pre.Chain(pre.MinMaxScaler(["x"]).fit(sales()), pre.MinMaxScaler(["n"])),
            )
        ],
        "columns of preprocessors": lambda: [
            (each.get_input_columns(), each.get_output_columns())
            for each in (pre.MinMaxScaler(["x"], ["y"]), pre.Concatenator(["x"]), pre.LabelEncoder("k"))
        ],
        "TopKUnique": lambda: holes().aggregate(
            agg.TopKUnique("k", 3), agg.TopKUnique("n", 2), agg.TopKUnique("n", 2, ignore_nulls=True, alias_name="m")
        ),
        "TopKUnique of lists": lambda: table(v=[[1, 2], [3, 3, 3], [1, 2]]).aggregate(
            agg.TopKUnique("v", 1), agg.TopKUnique("v", 1, False, "e", encode_lists=True)
        ),
        "Unique of lists": lambda: sorted(
            table(v=[[1, 2], [3], [2]]).aggregate(agg.Unique("v", encode_lists=True))["unique(v)"]
        ),
        "ApproximateQuantile": lambda: holes().aggregate(agg.ApproximateQuantile("n", [0, 0.3, 0.5, 1])),
        "ApproximateTopK": lambda: holes().aggregate(agg.ApproximateTopK("k", 1)),
        "summary": lambda: table(n=[0, None, 4, 9, 3]).summary().to_pandas(),
        "with_column of groups": lambda: unordered(sales().groupby("k", 1).with_column("size", size(col("n")))),
        "join with a condition": lambda: unordered(
            table(id=[1, 1, 2], a=[5, 6, 7]).join(
                table(id=[1, 2], b=[6, 8]), "full_outer", 1, condition=col("b") == col("a")
            )
        ),
        "mix": lambda: table(id=[1, 2, 3, 4]).mix(table(id=[5, 6, 7, 8])),
        "kinds of floats": lambda: table(x=[1.0, float("inf"), float("nan"), None]).with_columns(
            {"n": col("x").is_nan(), "i": col("x").is_inf(), "f": col("x").is_finite()}
        ),
        "names of files": lambda: named("csv", "a%d.csv"),
        "names of Parquet files": lambda: named(
            "parquet", "a%d.parquet", partition_cols=["k"], mode=d.SaveMode.OVERWRITE
        ),
        "template of names": lambda: named("parquet", "a%d_{i}.parquet", mode=d.SaveMode.OVERWRITE),
        "names of images": lambda: named(
            "images", "a%d.png", d.from_numpy(np.ones((2, 4, 4, 3), "uint8")), column="data"
        ),
        "tensors from bytes": lambda: d.read_parquet(
            saved("tb", table(v=[bytes(range(4))]), "parquet"), tensor_column_schema={"v": (np.uint8, (2, 2))}
        ),
        "not fitted": lambda: pre.StandardScaler(["x"]).transform(sales()),
    }
