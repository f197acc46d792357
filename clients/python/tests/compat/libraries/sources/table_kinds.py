"""One table of each format, as its own library writes and reads it."""

import base64
import json
import struct
import weakref

import deltalake
import lance
import pyarrow as pa
import pyroaring
from pyiceberg.catalog import load_catalog

from mobula import data


class Delta:
    def __init__(self, folder):
        self.path = folder / "table"

    def create(self, schema, partition_by=None, **options):
        deltalake.DeltaTable.create(self.path, schema, partition_by=partition_by, **options)

    def open(self):
        return deltalake.DeltaTable(self.path)

    def append(self, rows):
        grows = len(rows.schema) > len(self.open().schema().fields)
        deltalake.write_deltalake(self.path, rows, mode="append", schema_mode="merge" if grows else None)

    def delete(self, condition):
        self.open().delete(condition)

    def add_deletion_vector(self, positions):
        """Deletes rows of the file that the last commit has added."""
        # deltalake reads deletion vectors but writes none, so this one follows the protocol of Delta Lake.
        vector = struct.pack("<IQI", 1681511377, 1, 0) + pyroaring.BitMap(positions).serialize()
        z85 = b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#"
        b85 = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz!#$%&()*+-;<=>?@^_`{|}~"
        inline = base64.b85encode(vector, pad=True).translate(bytes.maketrans(b85, z85)).decode()
        log = self.path / "_delta_log" / f"{self.version():020}.json"
        actions = [json.loads(line) for line in log.read_text().splitlines()]
        (added,) = [action["add"] for action in actions if "add" in action]
        added["deletionVector"] = {
            "storageType": "i",
            "pathOrInlineDv": inline,
            "sizeInBytes": len(vector),
            "cardinality": len(positions),
        }
        log.write_text("\n".join(map(json.dumps, actions)))

    def rows(self):
        return pa.RecordBatchReader.from_stream(self.open().scan()).read_all().to_pylist()

    def version(self):
        return self.open().version()

    def read(self, **options):
        return data.read_delta(self.path, **options)

    def write(self, dataset, **options):
        dataset.write_delta(self.path, **options)


class Iceberg:
    def __init__(self, folder):
        self.catalog_kwargs = {"name": "lake", "uri": f"sqlite:///{folder}/catalog", "warehouse": f"file://{folder}"}
        self.catalog = load_catalog(**self.catalog_kwargs)
        weakref.finalize(self, self.catalog.close)
        self.catalog.create_namespace("shop")
        self.path = folder / "shop" / "sales"

    def create(self, schema, partition_by=None):
        with self.catalog.create_table("shop.sales", schema).update_spec() as update:
            for name in partition_by or ():
                update.add_identity(name)

    def open(self):
        return self.catalog.load_table("shop.sales")

    def append(self, rows):
        with self.open().update_schema() as update:
            update.union_by_name(rows.schema)
        self.open().append(rows)

    def delete(self, condition):
        self.open().delete(condition)

    def rows(self):
        return self.open().scan().to_arrow().to_pylist()

    def version(self):
        return len(self.open().metadata.metadata_log)

    def read(self, **options):
        return data.read_iceberg(table_identifier="shop.sales", catalog_kwargs=self.catalog_kwargs, **options)

    def write(self, dataset, **options):
        dataset.write_iceberg("shop.sales", self.catalog_kwargs, **options)


class Lance:
    def __init__(self, folder):
        self.path = folder / "table"

    def create(self, schema, partition_by=None):
        lance.write_dataset(schema.empty_table(), self.path)

    def open(self):
        return lance.dataset(self.path)

    def append(self, rows):
        if added := [field for field in rows.schema if field.name not in self.open().schema.names]:
            self.open().add_columns(added)
        lance.write_dataset(rows, self.path, mode="append")

    def delete(self, condition):
        self.open().delete(condition)

    def rows(self):
        return self.open().to_table().to_pylist()

    def version(self):
        return self.open().version

    def read(self, **options):
        return data.read_lance(self.path, **options)

    def write(self, dataset, **options):
        dataset.write_lance(self.path, **{"mode": "append", "min_rows_per_file": 1, **options})


def by_id(rows):
    return sorted(rows, key=lambda row: row["id"])


def ids(rows):
    return sorted(row["id"] for row in rows)


def numbers(*values, **others):
    return pa.table({"id": pa.array(values, pa.int64()), **others})


def filled(table, *parts):
    """Creates a table with one file for each Arrow table."""
    table.create(parts[0].schema)
    for part in parts:
        table.append(part)
    return table


def blocks_of(source):
    """Reads a source in this process."""
    return [block for work, _ in source.pieces(2, 1 << 20) for block in work.make()]
