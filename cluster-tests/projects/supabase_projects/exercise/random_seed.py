"""Finds the random data of migrations and seeds, by comparing two loads of the same project."""

from collections import Counter
from collections.abc import Iterator
from typing import Any

import psycopg

from .catalog import Connection, ProjectCatalog, read_catalog
from .coverage import TRIGGER_EVENTS
from .freshness import TIMESTAMP, list_scalars
from .requests import JsonRow
from .table_reader import TableReader

LoadedRows = dict[str, list[JsonRow]]


def read_loaded_rows(dsn: str) -> LoadedRows:
    with psycopg.connect(dsn) as connection:
        return read_project_tables(connection, read_catalog(connection))


def read_project_tables(connection: Connection, catalog: ProjectCatalog) -> LoadedRows:
    reader = TableReader(connection)
    return {name: reader.read_table(name) for name, it in catalog.tables.items() if not it.is_view}


def find_random_strings(rows: LoadedRows, other: LoadedRows) -> set[str]:
    return {v for v in set(list_scalars(rows)) ^ set(list_scalars(other)) if isinstance(v, str)}


def find_random_tables(catalog: ProjectCatalog, rows: LoadedRows, other: LoadedRows) -> list[str]:
    """Returns the tables whose rows cannot be paired, and can be deleted without side effects."""
    strings = find_random_strings(rows, other)

    def mask_values(table: list[JsonRow]) -> Iterator[Any]:
        for value in list_scalars(table):
            if value not in strings:
                yield value
            elif TIMESTAMP.fullmatch(value):
                yield value[: len("YYYY-MM-DD")]

    kept = {key.parent for table in catalog.tables.values() for key in table.foreign_keys}
    kept |= {it.table for it in catalog.triggers if it.type_bits & TRIGGER_EVENTS["delete"]}
    return [
        name
        for name in rows
        if name not in kept
        and Counter(mask_values(rows[name])) != Counter(mask_values(other.get(name, [])))
    ]
