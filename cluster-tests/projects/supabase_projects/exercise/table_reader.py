"""Reads PostgreSQL's tables after each write, and transfers each version of a row only once."""

import sys

from .catalog import Connection, quote_qualified
from .requests import PLATFORM_QUERIES, JsonRow, build_inspection, encode_json

ROW_VERSION = "concat(stored.tableoid, stored.ctid, stored.xmin)"


class TableReader:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._versions: dict[str, JsonRow] = {}
        # The JSON of each row in `_versions`, by its identity.
        self._encoded: dict[int, str] = {}

    def read_table(self, name: str) -> list[JsonRow]:
        """Returns the same object for a row until it changes."""
        if name in PLATFORM_QUERIES:
            ((_, rows),) = self._connection.execute(build_inspection([name]))
            return list(rows or [])
        source = f"{quote_qualified(name)} stored"
        ((listed,),) = self._connection.execute(f"select json_agg({ROW_VERSION}) from {source}")
        if unknown := [version for version in listed or [] if version not in self._versions]:
            query = f"""select {ROW_VERSION}, to_json(stored.*) from {source}
                where {ROW_VERSION} = any(%s)"""
            for version, row in self._connection.execute(query, [unknown]):
                self._versions[version] = row
                self._encoded[id(row)] = _intern_row(row)
        return [self._versions[version] for version in listed or []]

    def encode_tables(self, tables: dict[str, list[JsonRow]]) -> dict[str, list[str]]:
        return {
            name: [self._encoded.get(id(row)) or _intern_row(row) for row in rows]
            for name, rows in tables.items()
        }


def _intern_row(row: JsonRow) -> str:
    """With interned strings, a recording stores each version of a row once."""
    return sys.intern(encode_json(row))
