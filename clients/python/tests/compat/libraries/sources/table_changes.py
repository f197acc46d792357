"""What other programs do to a table, each with the format's own library and with a model on lists of rows."""

import datetime
import shutil
from collections.abc import Callable
from typing import NamedTuple

import deltalake
import lance
import pyarrow as pa
from pyiceberg import types
from pyiceberg.io.pyarrow import _dataframe_to_data_files
from pyiceberg.table.snapshots import Operation
from table_kinds import Delta, Iceberg, Lance

TYPES = {"id": pa.int64(), "shop": pa.int32(), "price": pa.int32()}
FIRST = [{"id": number, "shop": number % 2, "price": 10 * number} for number in range(1, 5)]
OTHER = {"id": 50, "shop": 7, "price": 500}


def arrow(*rows):
    return pa.table({name: pa.array([row[name] for row in rows], TYPES.get(name)) for name in rows[0]})


class Change(NamedTuple):
    """``actions`` has a function of a table for each format that can make the change. ``model`` changes rows.

    Attributes:
        keeps_rows: the table has the same rows and columns afterwards, so no write may fail.
        refuses: the writes among the appends whose rows do not fit afterwards.
        deletes_files: it deletes files that a write has not yet committed.
    """

    actions: dict[type, Callable]
    model: Callable = list
    keeps_rows: bool = False
    refuses: tuple[str, ...] = ()
    deletes_files: bool = False


def everywhere(action):
    return dict.fromkeys([Delta, Iceberg, Lance], action)


def appending(row, **facts):
    return Change(everywhere(lambda table: table.append(arrow(row))), lambda rows: [*rows, row], **facts)


def replacing(row, partition_by=None, **facts):
    """Returns an overwrite that also replaces the schema. It creates a table that is missing."""
    options = {"mode": "overwrite", "schema_mode": "overwrite", "partition_by": partition_by}
    actions = {Delta: lambda table: deltalake.write_deltalake(table.path, arrow(row), **options)}
    if partition_by is None:
        actions[Lance] = lambda table: lance.write_dataset(arrow(row), table.path, mode="overwrite")
    return Change(actions, lambda rows: [row], **facts)


def renaming(names):
    return lambda rows: [{names.get(key, key): value for key, value in row.items()} for row in rows]


def without_price(rows):
    return [{key: value for key, value in row.items() if key != "price"} for row in rows]


def evolve(*steps):
    def action(table):
        for step in steps:
            with table.open().update_schema(allow_incompatible_changes=True) as update:
                step(update)

    return action


def repartition_iceberg(table):
    with table.open().update_spec() as update:
        update.remove_field("shop")
        update.add_identity("price")
    table.append(arrow(OTHER))


def compact_iceberg(table):
    """Rewrites the files in a snapshot of the kind "replace", as Spark would. PyIceberg has no compaction."""
    opened = table.open()
    with opened.transaction() as transaction, transaction.update_snapshot().overwrite() as snapshot:
        for task in opened.scan().plan_files():
            snapshot.delete_data_file(task.file)
        for file in _dataframe_to_data_files(opened.metadata, opened.scan().to_arrow(), opened.io):
            snapshot.append_data_file(file)
        summary = snapshot._summary
        snapshot._summary = lambda properties: summary(properties).model_copy(update={"operation": Operation.REPLACE})


def expire_delta(table):
    table.open().alter.set_table_properties({"delta.logRetentionDuration": "interval 0 seconds"})
    table.append(arrow(OTHER))
    table.open().create_checkpoint()
    table.open().cleanup_metadata()


def expire_iceberg(table):
    table.append(arrow(OTHER))
    table.open().maintenance.expire_snapshots().older_than(datetime.datetime.now(datetime.UTC)).commit()


def expire_lance(table):
    table.append(arrow(OTHER))
    table.open().cleanup_old_versions(datetime.timedelta(0))


def delete_iceberg_orphans(table):
    used = {task.file.file_path for task in table.open().scan().plan_files()}
    for path in table.path.rglob("*.parquet"):
        if f"file://{path}" not in used:
            path.unlink()


def recreate(table):
    if isinstance(table, Iceberg):
        table.catalog.drop_table("shop.sales")
    shutil.rmtree(table.path)
    table.create(arrow(OTHER).schema)
    table.append(arrow(OTHER))


def restore_iceberg(table):
    table.open().manage_snapshots().rollback_to_snapshot(table.open().current_snapshot().parent_snapshot_id).commit()


def restore_lance(table):
    table.open().checkout_version(2).restore()


def swap_lance(table):
    for old, new in ("shop", "spare"), ("price", "shop"), ("spare", "price"):
        table.open().alter_columns({"path": old, "name": new})


def replace_lance_column(table):
    table.open().drop_columns(["price"])
    table.open().add_columns(pa.field("other", pa.int32()))


ALL_APPENDS = ("append", "append of some columns", "append with a new column")
UPDATED = {**FIRST[1], "price": 21}

CHANGES = {
    "append": appending(OTHER),
    "append of a written key": appending({**OTHER, "id": 2, "shop": 0}),
    "append with the same new column": appending({**OTHER, "note": "theirs"}),
    "append with another new column": appending({**OTHER, "other": "theirs"}),
    "append with another type for the new column": appending({**OTHER, "note": 1}, refuses=ALL_APPENDS[2:]),
    "delete": Change(
        everywhere(lambda table: table.delete("id = 2")), lambda rows: [row for row in rows if row["id"] != 2]
    ),
    "update": Change(
        {
            Delta: lambda table: table.open().update({"price": "21"}, predicate="id = 2"),
            Iceberg: lambda table: table.open().overwrite(arrow(UPDATED), "id = 2"),
            Lance: lambda table: table.open().update({"price": "21"}, "id = 2"),
        },
        lambda rows: [{**row, "price": 21} if row["id"] == 2 else row for row in rows],
    ),
    "overwrite": Change(
        {**replacing(OTHER).actions, Iceberg: lambda table: table.open().overwrite(arrow(OTHER))}, lambda rows: [OTHER]
    ),
    "overwrite in another order": replacing({"id": 50, "price": 500, "shop": 7}),
    "overwrite with another column": replacing({"id": 50, "shop": 7, "other": 5}, refuses=("lance appends a price",)),
    "overwrite with other partitions": replacing(OTHER, ["price"], refuses=ALL_APPENDS[1:2]),
    "restore": Change(
        {Delta: lambda table: table.open().restore(1), Iceberg: restore_iceberg, Lance: restore_lance},
        lambda rows: FIRST[:2],
    ),
    "add a column": Change(
        {
            Delta: lambda table: table.open().alter.add_columns(deltalake.Field("other", "string")),
            Iceberg: evolve(lambda update: update.add_column("other", types.StringType())),
            Lance: lambda table: table.open().add_columns(pa.field("other", pa.string())),
        }
    ),
    "drop a column": Change(
        {
            Iceberg: evolve(lambda update: update.delete_column("price")),
            Lance: lambda table: table.open().drop_columns(["price"]),
        },
        without_price,
    ),
    "drop a column and add another": Change(
        {
            Iceberg: evolve(
                lambda update: update.delete_column("price"),
                lambda update: update.add_column("other", types.IntegerType()),
            ),
            Lance: replace_lance_column,
        },
        without_price,
    ),
    "rename a column": Change(
        {
            Iceberg: evolve(lambda update: update.rename_column("price", "cost")),
            Lance: lambda table: table.open().alter_columns({"path": "price", "name": "cost"}),
        },
        renaming({"price": "cost"}),
    ),
    "rename a column and add another": Change(
        {
            Iceberg: evolve(
                lambda update: update.rename_column("price", "cost"),
                lambda update: update.add_column("other", types.StringType()),
            )
        },
        renaming({"price": "cost"}),
    ),
    "rename a column to the new column": Change(
        {Iceberg: evolve(lambda update: update.rename_column("price", "note"))},
        renaming({"price": "note"}),
        refuses=ALL_APPENDS[2:],
    ),
    "swap two names": Change({Lance: swap_lance}, renaming({"price": "shop", "shop": "price"})),
    "widen a column": Change(
        {
            Iceberg: evolve(lambda update: update.update_column("price", types.LongType())),
            Lance: lambda table: table.open().alter_columns({"path": "price", "data_type": pa.int64()}),
        }
    ),
    "require a column": Change(
        {
            Delta: lambda table: table.open().alter.add_constraint({"priced": "price IS NOT NULL"}),
            Iceberg: evolve(lambda update: update.update_column("price", required=True)),
            Lance: lambda table: table.open().alter_columns({"path": "price", "nullable": False}),
        },
        refuses=ALL_APPENDS[1:2],
    ),
    "change the partitions": Change({Iceberg: repartition_iceberg}, lambda rows: [*rows, OTHER]),
    "compact": Change(
        {
            Delta: lambda table: table.open().optimize.compact(),
            Iceberg: compact_iceberg,
            Lance: lambda table: table.open().optimize.compact_files(),
        },
        keeps_rows=True,
    ),
    "set a property or an index": Change(
        {
            Delta: lambda table: table.open().alter.set_table_description("sales"),
            Iceberg: lambda table: table.open().transaction().set_properties(owner="shop").commit_transaction(),
            Lance: lambda table: table.open().create_scalar_index("id", "BTREE"),
        },
        keeps_rows=True,
    ),
    "append and expire the history": Change(
        {Delta: expire_delta, Iceberg: expire_iceberg, Lance: expire_lance}, lambda rows: [*rows, OTHER]
    ),
    "delete unused files": Change(
        {
            Delta: lambda table: table.open().vacuum(0, dry_run=False, enforce_retention_duration=False, full=True),
            Iceberg: delete_iceberg_orphans,
            Lance: lambda table: table.open().cleanup_old_versions(datetime.timedelta(0), delete_unverified=True),
        },
        refuses=ALL_APPENDS,
        deletes_files=True,
    ),
    "drop and create again": Change(
        everywhere(recreate), lambda rows: [OTHER], refuses=ALL_APPENDS, deletes_files=True
    ),
}

CREATIONS = {
    "the same columns": replacing(OTHER),
    "another order": replacing({"price": 500, "id": 50, "shop": 7}),
    "more columns": replacing({**OTHER, "other": "theirs"}),
    "fewer columns": replacing({"id": 50, "shop": 7}, refuses=("lance appends a price",)),
    "partitions": replacing(OTHER, ["shop"]),
}
