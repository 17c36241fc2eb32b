"""Finds or writes the rows that a policy looks for, such as memberships and permissions."""

from typing import Any

from .catalog import TableInfo
from .conditions import TARGET, ColumnBindings
from .requests import ApiRequest, JsonRow
from .rows import RowBuilder, identify_row
from .values import INTEGER_TYPES, TEXT_TYPES


class PreconditionWriter:
    """Writes through recorded requests, so that AeroDB gets the same rows."""

    def __init__(self, builder: RowBuilder, writable: list[TableInfo]) -> None:
        self._builder = builder
        self._oracle = builder.oracle
        self._writable = {table.name for table in writable}

    def satisfy_bindings(self, bindings: ColumnBindings, user: str, variant: int) -> None:
        """Binds a row of each table. Each row narrows the choice in the remaining tables."""

        def rank_table(table: TableInfo) -> tuple[bool, ...]:
            values = convert_values(table, bindings.collect_values(table.name))
            unbound = set(bindings.list_columns(table.name)) - set(values)
            has_match = bool(values and self._find_rows(table, values))
            provides_key = bool(unbound & set(table.primary_key))
            return bool(_find_key(table, values)), has_match and variant < 3, provides_key

        names = {term.table for term in bindings.groups} - {TARGET}
        waiting = [table for table in self._oracle.catalog.tables.values() if table.name in names]
        while waiting:
            waiting.remove(table := max(waiting, key=rank_table))
            bindings.bind_row(table.name, self._provide_row(table, bindings, user, variant) or {})

    def insert_row(
        self, table: TableInfo, values: JsonRow, user: str, variant: int
    ) -> JsonRow | None:
        for caller in ("service", user) if table.name in self._writable else ():
            request, outcome = self._builder.build_insert(caller, table, values, user, variant)
            if not outcome.code:
                return self._record_write(request)
            if outcome.code == "23505":
                break
        return None

    def update_row(
        self, table: TableInfo, row: JsonRow, values: JsonRow, user: str
    ) -> JsonRow | None:
        changes = {name: value for name, value in values.items() if row[name] != value}
        if not changes:
            return row
        key = identify_row(table, row)
        for caller in ("service", user) if key and table.name in self._writable else ():
            request = ApiRequest(caller, "update", table.name, changes, key)
            if not self._oracle.try_request(request).code:
                return self._record_write(request)
        return None

    def fill_links(self, table: TableInfo, row: JsonRow, names: list[str], user: str) -> JsonRow:
        """Returns values for the named columns that are null, because a join needs them."""
        values: JsonRow = {}
        for name in names:
            if name in table.columns and name in row and row[name] is None:
                values |= self._builder.choose_columns(table, table.columns[name], user, 2, row)
        return values

    def _provide_row(
        self, table: TableInfo, bindings: ColumnBindings, user: str, variant: int
    ) -> JsonRow | None:
        values = convert_values(table, bindings.collect_values(table.name))
        links = [name for name in bindings.list_columns(table.name) if name not in values]
        key = _find_key(table, values)
        rows = self._find_rows(table, values) or (self._find_rows(table, key) if key else [])
        if not rows:
            if inserted := self.insert_row(table, values, user, variant):
                rows = [inserted]
            else:
                # A unique index may allow only one row with these references.
                references = {name for key in table.foreign_keys for name in key.columns}
                key = {name: value for name, value in values.items() if name in references}
                rows = self._find_rows(table, key)
        rows = [row for row in rows if all(row[name] is not None for name in links)] or rows
        if not rows:
            return None
        row = self._builder.values.rng.choice(rows) if variant else rows[-1]
        changes = self.fill_links(table, row, links, user) | values
        return self.update_row(table, row, changes, user) or row

    def _find_rows(self, table: TableInfo, values: JsonRow) -> list[JsonRow]:
        return [row for row in self._oracle.rows[table.name] if values.items() <= row.items()]

    def _record_write(self, request: ApiRequest) -> JsonRow | None:
        before = self._oracle.rows[request.target]
        self._oracle.record(request)
        return next((row for row in self._oracle.rows[request.target] if row not in before), None)


def convert_values(table: TableInfo, values: JsonRow) -> JsonRow:
    """Gives values the JSON types of their columns, and omits those that cannot have them."""
    converted: dict[str, Any] = {}
    for name, value in values.items():
        column = table.columns.get(name)
        if column is None or (value is None and not column.is_nullable):
            continue
        kind = column.type.name
        if value is not None and not isinstance(value, list):
            if isinstance(value, bool) != (kind == "bool"):
                continue
            if kind in INTEGER_TYPES and str(value).isdigit():
                value = int(value)
            value = str(value) if kind in TEXT_TYPES else value
            value = [value] if column.type.is_array else value
        converted[name] = value
    return converted


def _find_key(table: TableInfo, values: JsonRow) -> JsonRow:
    for key in (table.primary_key, *table.unique_keys):
        if key and set(key) <= set(values):
            return {name: values[name] for name in key}
    return {}
