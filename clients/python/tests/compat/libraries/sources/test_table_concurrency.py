"""Every write beside every change of another program: the write is right, or it fails and changes nothing.

A write is right if the table has the rows that one of the two orders of the write and the change would give.
"""

import shutil
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import deltalake
import lance
import pyarrow as pa
import pytest
from lance.commit import CommitConflictError
from pyiceberg.exceptions import CommitFailedException
from pyiceberg.table import Table
from table_changes import CHANGES, CREATIONS, FIRST, OTHER, arrow
from table_kinds import Delta, Iceberg, Lance, filled, ids, numbers

from mobula import data
from mobula.data._io.table_formats.delta_writing import DeltaTransaction
from mobula.data._io.table_formats.iceberg_writing import IcebergTransaction
from mobula.data._io.table_formats.lance_writing import LanceTransaction
from mobula.data._io.table_formats.sink import TableSink
from mobula.data.expressions import col

pytestmark = pytest.mark.usefixtures("node")

KINDS = Delta, Iceberg, Lance
NEW = [{"id": 2, "shop": 0, "price": 7}, {"id": 9, "shop": 3, "price": 8}]
NOTED = [{**row, "note": "ours"} for row in NEW]
UNPRICED = [{"id": row["id"], "shop": row["shop"] + 4} for row in NEW]
UPSERT = {"mode": "upsert", "upsert_kwargs": {"join_cols": ["id"]}}


class Write(NamedTuple):
    """``rows`` is a list, or a function of the dataset that reads the table. ``model`` changes a list of rows."""

    rows: list | Callable
    options: dict
    model: Callable
    kinds: tuple = KINDS


def upserted(new, keeps=False):
    def model(rows):
        old = {row["id"]: row for row in rows if keeps}
        return [row for row in rows if row["id"] not in ids(new)] + [old.get(row["id"], {}) | row for row in new]

    return model


def doubled(rows, is_chosen=lambda row: True):
    return [{**row, "price": 2 * row["price"]} if is_chosen(row) and "price" in row else row for row in rows]


def double(dataset):
    return dataset.with_column("price", (col("price") * 2).cast(pa.int32()))


WRITES = {
    "append": Write(NEW, {}, lambda rows: rows + NEW),
    "append of some columns": Write(UNPRICED, {}, lambda rows: rows + UNPRICED),
    "append with a new column": Write(NOTED, {}, lambda rows: rows + NOTED, (Delta, Iceberg)),
    "overwrite": Write(NEW, {"mode": "overwrite"}, lambda rows: NEW),
    "rewrite": Write(double, {"mode": "overwrite"}, doubled),
    "overwrite of a shop": Write(
        NEW,
        {"mode": "overwrite", "overwrite_filter": col("shop") == 0},
        lambda rows: [row for row in rows if row["shop"] != 0] + NEW,
        (Iceberg,),
    ),
    "rewrite of a shop": Write(
        lambda dataset: double(dataset.filter(col("shop") == 0)),
        {"mode": "overwrite", "overwrite_filter": col("shop") == 0},
        lambda rows: doubled(rows, lambda row: row["shop"] == 0),
        (Iceberg,),
    ),
    "upsert": Write(NOTED, UPSERT, upserted(NOTED), (Iceberg,)),
    "upsert of read rows": Write(
        lambda dataset: double(dataset.filter(col("id") == 2)),
        UPSERT,
        lambda rows: doubled(rows, lambda row: row["id"] == 2),
        (Iceberg,),
    ),
    "upsert that keeps columns": Write(
        UNPRICED,
        {"mode": "upsert", "upsert_kwargs": {"join_cols": ["id"], "keep_missing_columns": True}},
        upserted(UNPRICED, keeps=True),
        (Iceberg,),
    ),
}
MOMENTS = "before the write", "before the tasks", "before the commit", "within the commit"
LAST_STEPS = {
    Delta: (DeltaTransaction, "_fits"),
    Iceberg: (IcebergTransaction, "_prepare"),
    Lance: (LanceTransaction, "_operation"),
}


def schedule(monkeypatch, kind, moment, action):
    """Calls a function once, at a moment of the next write."""
    if moment == "before the write":
        action()
        return
    owner, name = {"before the tasks": (TableSink, "begin"), "before the commit": (TableSink, "on_write_complete")}.get(
        moment, LAST_STEPS[kind]
    )
    original, pending = getattr(owner, name), [action]

    def step(*arguments):
        if moment == "before the commit" and pending:
            pending.pop()()
        result = original(*arguments)
        if pending:
            pending.pop()()
        return result

    monkeypatch.setattr(owner, name, step)


def plain(rows):
    return sorted(sorted((key, value) for key, value in row.items() if value is not None) for row in rows)


def check(table, write, change, moment, first, monkeypatch):
    """Runs a write beside a change, and returns the write's error, if any."""
    if callable(write.rows):
        dataset = write.rows(table.read()).materialize()
    else:
        dataset = data.from_arrow([arrow(row) for row in write.rows])
    versions = []
    schedule(
        monkeypatch, type(table), moment, lambda: (change.actions[type(table)](table), versions.append(table.version()))
    )
    try:
        table.write(dataset, **write.options)
    except Exception as error:
        assert versions, f"the change itself has failed: {error!r}"
        assert not isinstance(error, AssertionError | AttributeError | LookupError | TypeError), repr(error)
        assert (plain(table.rows()), [table.version()]) == (plain(change.model(first)), versions)
        return error
    assert versions
    rows = table.rows()
    assert plain(rows) in (plain(write.model(change.model(first))), plain(change.model(write.model(first))))
    assert plain(table.read().take_all()) == plain(rows)
    for name in {"shop", "price"} & rows[0].keys():  # The partitions and statistics must lead to the new rows.
        found = table.read().filter(col(name).is_in([0, 3, 4, 7, 8, 40]))
        assert plain(found.take_all()) == plain(row for row in rows if row[name] in (0, 3, 4, 7, 8, 40))
    return None


def is_refused(change, write, kind):
    return write in change.refuses or (
        kind is Lance and write == "append" and "lance appends a price" in change.refuses
    )


CASES = [
    pytest.param(kind, write, change, moment, id=f"{kind.__name__}-{write}-{change}-{moment}")
    for write in WRITES
    for kind in WRITES[write].kinds
    for change in CHANGES
    for moment in MOMENTS
    if kind in CHANGES[change].actions
    # Only a write of rows that were read can be concurrent with an earlier change.
    and (moment != MOMENTS[0] or callable(WRITES[write].rows))
    # No format can notice that files are deleted at the instant of their commit.
    and not (moment == MOMENTS[-1] and CHANGES[change].deletes_files)
]


@pytest.mark.parametrize(("kind", "write", "change", "moment"), CASES)
def test_a_write_is_right_or_changes_nothing(kind, write, change, moment, tmp_path, monkeypatch):
    table = kind(tmp_path)
    table.create(arrow(OTHER).schema, ["shop"])
    if kind is Iceberg:  # At this level, PyIceberg itself finds the fewest conflicts.
        levels = {f"write.{each}.isolation-level": "snapshot" for each in ("delete", "update", "merge")}
        table.open().transaction().set_properties(levels).commit_transaction()
    for part in FIRST[:2], FIRST[2:]:
        table.append(arrow(*part))
    error = check(table, WRITES[write], CHANGES[change], moment, FIRST, monkeypatch)
    if CHANGES[change].keeps_rows or (write.startswith("append") and not is_refused(CHANGES[change], write, kind)):
        assert error is None
    if change == "require a column" and write == "append of some columns":
        assert error is not None
    if write == "overwrite" and change == "append":  # The overwrite would be right, but the appended row was not seen.
        assert "conflict" in str(error)


@pytest.mark.parametrize(
    ("kind", "creation"), [(kind, name) for name, each in CREATIONS.items() for kind in each.actions]
)
@pytest.mark.parametrize("moment", MOMENTS[1:])
@pytest.mark.parametrize("write", ["append", "overwrite"])
def test_a_table_that_appears_during_its_creation_is_kept(kind, creation, moment, write, tmp_path, monkeypatch):
    error = check(kind(tmp_path), WRITES[write], CREATIONS[creation], moment, [], monkeypatch)
    assert (error is None) == (write == "append" and not is_refused(CREATIONS[creation], write, kind)), error
    assert 50 in ids(kind(tmp_path).rows())


@pytest.mark.parametrize("kind", KINDS)
def test_appends_that_commit_at_the_same_instant_all_succeed(kind, tmp_path, monkeypatch):
    table = kind(tmp_path)
    if kind is Iceberg:
        table.create(numbers().schema)
    barrier, complete = threading.Barrier(6, timeout=120), TableSink.on_write_complete
    monkeypatch.setattr(TableSink, "on_write_complete", lambda *arguments: (barrier.wait(), complete(*arguments)))
    rows = [{"id": n} | ({} if kind is Lance else {f"c{n % 3}": n}) for n in range(6)]
    with ThreadPoolExecutor(6) as threads:
        list(threads.map(table.write, [data.from_items([row]) for row in rows]))
    assert plain(table.rows()) == plain(rows)


COMMITS = {
    Delta: (deltalake.DeltaTable, "create_write_transaction", deltalake.exceptions.CommitFailedError),
    Iceberg: (Table, "_do_commit", CommitFailedException),
    Lance: (lance.LanceDataset, "commit", CommitConflictError),
}


@pytest.mark.parametrize("kind", KINDS)
def test_a_commit_that_succeeds_but_reports_a_conflict_is_not_repeated(kind, tmp_path, monkeypatch):
    table = filled(kind(tmp_path), numbers(100))
    owner, name, error = COMMITS[kind]
    commit = getattr(owner, name)

    def commit_and_fail(*arguments, **options):
        commit(*arguments, **options)
        raise error("the answer was lost")

    monkeypatch.setattr(owner, name, commit_and_fail)
    table.write(data.range(1))
    assert ids(table.rows()) == [0, 100]


DERIVATIONS = {
    "lazy": lambda rows: rows,
    "split": lambda rows: rows.split(1)[0],
    "iterator": lambda rows: rows.iterator().materialize(),
    "joined": lambda rows: data.range(3).join(rows.materialize().limit(5), on="id"),
}


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("derivation", DERIVATIONS)
def test_an_overwrite_knows_which_version_its_rows_come_from(kind, derivation, tmp_path):
    (tmp_path / "copy").mkdir()
    table, other = filled(kind(tmp_path), numbers(1)), filled(kind(tmp_path / "copy"), numbers(7))
    rows = DERIVATIONS[derivation](table.read())
    table.append(numbers(2))
    with pytest.raises(Exception, match=r"conflict.*was read"):
        table.write(rows, mode="overwrite")
    other.write(rows, mode="overwrite")
    table.write(rows)
    assert (ids(table.rows()), ids(other.rows())) == ([1, 1, 2], [1])


def shifted(rows, by):
    return rows.with_column("id", col("id") + by)


def assert_refused(table, rows, **options):
    before = plain(table.rows()), table.version()
    with pytest.raises(Exception, match=r"conflict.*was read"):
        table.write(rows, mode="overwrite", **options)
    assert (plain(table.rows()), table.version()) == before


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("derivation", DERIVATIONS)
def test_one_read_can_overwrite_its_table_many_times(kind, derivation, tmp_path):
    table = filled(kind(tmp_path), numbers(1, 2))
    read = table.read()
    rows = DERIVATIONS[derivation](read)
    table.write(shifted(rows, 10).with_column("new", col("id")), mode="overwrite")
    assert ids(table.rows()) == [11, 12]
    table.write(rows.filter(col("id") > 9), mode="overwrite")
    assert table.rows() == []
    table.write(shifted(read, 20), mode="overwrite")
    assert plain(table.rows()) == plain([{"id": 21}, {"id": 22}])


OTHER_WRITES = {
    "another program's append": lambda table, rows: table.append(numbers(5)),
    "another program's delete": lambda table, rows: table.delete("id = 11"),
    "an append from the read": lambda table, rows: table.write(rows),
    "an overwrite from another read": lambda table, rows: table.write(shifted(table.read(), 1), mode="overwrite"),
    "an overwrite from no read": lambda table, rows: table.write(data.range(1), mode="overwrite"),
}


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("other", OTHER_WRITES)
def test_a_second_overwrite_from_one_read_undoes_no_other_write(kind, other, tmp_path):
    table = filled(kind(tmp_path), numbers(1, 2))
    rows = table.read()
    table.write(shifted(rows, 10), mode="overwrite")
    OTHER_WRITES[other](table, rows)
    assert_refused(table, rows)


@pytest.mark.parametrize("kind", KINDS)
def test_two_reads_of_one_version_cannot_both_overwrite_it(kind, tmp_path):
    table = filled(kind(tmp_path), numbers(1))
    first, second = table.read(), table.read()
    table.write(shifted(first, 10), mode="overwrite")
    assert_refused(table, second)
    assert_refused(table, first.union(second))


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("is_lost", [False, True])
@pytest.mark.parametrize("appends", [False, True])
def test_a_second_overwrite_replaces_only_the_commit_of_the_first(kind, is_lost, appends, tmp_path, monkeypatch):
    table = filled(kind(tmp_path), numbers(1))
    rows = table.read()
    owner, name, error = COMMITS[kind]
    commit = getattr(owner, name)

    def commit_once(*arguments, **options):
        monkeypatch.undo()
        result = commit(*arguments, **options)
        if appends:
            table.append(numbers(5))
        if is_lost:
            raise error("the answer was lost")
        return result

    monkeypatch.setattr(owner, name, commit_once)
    table.write(shifted(rows, 10), mode="overwrite")
    if appends:
        assert_refused(table, rows)
    else:
        table.write(shifted(rows, 20), mode="overwrite")
    assert ids(table.rows()) == ([5, 11] if appends else [21])


def test_a_part_of_iceberg_can_be_overwritten_again_from_one_read(tmp_path):
    table = filled(Iceberg(tmp_path), arrow(*FIRST))
    rows, shop = table.read(), col("shop") == 0
    for by in 10, 20:
        table.write(shifted(rows.filter(shop), by), mode="overwrite", overwrite_filter=shop)
    table.append(arrow(OTHER))
    table.write(shifted(rows.filter(shop), 30), mode="overwrite", overwrite_filter=shop)
    assert ids(table.rows()) == [1, 3, 32, 34, 50]
    assert_refused(table, rows)


def test_an_overwrite_does_not_undo_an_upsert_from_the_same_read(tmp_path):
    table = filled(Iceberg(tmp_path), numbers(1))
    rows = table.read()
    table.write(shifted(rows, 10), **UPSERT)
    assert_refused(table, rows)


@pytest.mark.parametrize("kind", KINDS)
def test_an_earlier_version_can_be_restored_by_an_overwrite(kind, tmp_path):
    table = filled(kind(tmp_path), numbers(1))
    chosen = {"snapshot_id": table.open().current_snapshot().snapshot_id} if kind is Iceberg else {}
    chosen = chosen or {"version": table.version()}
    while_latest = table.read(**chosen)
    table.append(numbers(2))
    with pytest.raises(Exception, match="conflict"):
        table.write(while_latest, mode="overwrite")
    table.write(table.read(**chosen), mode="overwrite")
    assert ids(table.rows()) == [1]


@pytest.mark.parametrize("kind", KINDS)
def test_rows_can_be_moved_to_a_table_that_was_created_again(kind, tmp_path):
    table = filled(kind(tmp_path), numbers(1))
    rows = table.read().materialize()
    if kind is Iceberg:
        table.catalog.drop_table("shop.sales")
    shutil.rmtree(table.path)
    table.create(numbers().schema)
    table.write(rows, mode="overwrite")
    assert ids(table.rows()) == [1]


def test_a_lance_dataset_with_stable_row_ids_and_deletions_can_be_rewritten(tmp_path):
    table = Lance(tmp_path)
    lance.write_dataset(numbers(1, 2, 3), table.path, enable_stable_row_ids=True)
    table.delete("id = 2")
    table.write(table.read().filter(col("id") > 1), mode="overwrite")
    assert ids(table.rows()) == [3]


def test_one_read_of_iceberg_can_be_written_back_in_parts(tmp_path):
    table = filled(Iceberg(tmp_path), arrow(*FIRST))
    rows = double(table.read())
    table.write(rows.filter(col("shop") == 0), mode="overwrite", overwrite_filter=col("shop") == 0)
    for number in 1, 3:
        table.write(rows.filter(col("id") == number), **UPSERT)
    assert plain(table.rows()) == plain(doubled(FIRST))
