"""Builds rows that belong to a user, and repairs them until PostgreSQL accepts them."""

import re
from collections.abc import Container
from dataclasses import replace
from typing import Any

from .catalog import USERS_TABLE, ForeignKey, TableColumn, TableInfo, find_words, strip_schema
from .oracle import PostgresOracle
from .requests import USER_IDS, ApiRequest, JsonRow, RequestOutcome
from .values import INTEGER_TYPES, NEGATIVE_FLAG, TEXT_TYPES, TIME_TYPES, ValueSource

USER_LIKE = re.compile(
    r"user|owner|author|creator|_by$|sender|recipient|profile|uid|member", re.IGNORECASE
)
USERS_BY_ID = {user_id: user for user, user_id in USER_IDS.items()}
REPAIR_ATTEMPTS_MAX = 14
OWNER_DEPTH_MAX = 3
# Rows are chosen among the first and the last ones of a table with much seed data.
SAMPLE_ROWS = 12


class RowBuilder:
    def __init__(self, oracle: PostgresOracle) -> None:
        self.oracle = oracle
        self.values = ValueSource(oracle.catalog)
        # The first rejected candidate for each constraint, which is worth comparing too.
        self.rejected: dict[tuple[str, str], ApiRequest] = {}

    def sample_rows(self, table: str) -> list[JsonRow]:
        rows = self.oracle.rows.get(table, [])
        return rows if len(rows) <= 2 * SAMPLE_ROWS else rows[:SAMPLE_ROWS] + rows[-SAMPLE_ROWS:]

    def find_owner(self, table: str, row: JsonRow, depth: int = 0) -> str | None:
        """Returns the first user whom the row, or a row that it references, names."""
        for value in row.values():
            if isinstance(value, str) and value in USERS_BY_ID:
                return USERS_BY_ID[value]
        if depth == OWNER_DEPTH_MAX or table not in self.oracle.catalog.tables:
            return None
        for key in self.oracle.catalog.tables[table].foreign_keys:
            for parent in self.sample_rows(key.parent):
                if parent.get(key.parent_columns[0], ()) == row.get(key.columns[0]):
                    if owner := self.find_owner(key.parent, parent, depth + 1):
                        return owner
                    break
        return None

    def pick_row(
        self, table: str, user: str, variant: int, preferred: JsonRow | None = None
    ) -> JsonRow | None:
        """Prefers a row of `user`. Rows that name no user are divided among the users."""
        rows = self.sample_rows(table)
        if preferred:
            matches = [r for r in self.oracle.rows.get(table, []) if preferred.items() <= r.items()]
            rows = matches[-SAMPLE_ROWS:] or rows
        if not rows or variant > 2:
            return self.values.rng.choice(rows) if rows else None
        owned = [row for row in rows if self.find_owner(table, row) == user]
        if owned:
            return owned[variant % len(owned)]
        return rows[(list(USER_IDS).index(user) + variant) % len(rows)]

    def is_user_column(self, table: TableInfo, column: TableColumn) -> bool:
        for key in table.foreign_keys:
            if column.name in key.columns:
                parent = self.oracle.catalog.tables.get(key.parent)
                if parent is None or parent is table:
                    return key.parent == USERS_TABLE
                target = key.parent_columns[key.columns.index(column.name)]
                values = (row[target] for row in self.sample_rows(key.parent))
                return any(isinstance(value, str) and value in USERS_BY_ID for value in values)
        is_text = column.type.name in TEXT_TYPES
        if column.type.name != "uuid" and not (is_text and re.search("(id|_by)$", column.name)):
            return False
        if "auth.uid()" in column.default or USER_LIKE.search(column.name):
            return True
        name = rf"(?<![.\w]){re.escape(column.name)}\b"
        compared = (
            rf"auth\.uid\(\)( AS uid)?\)?(::text)? = \(?{name}|{name}\S* = [( SELECT]*auth\.uid"
        )
        policies = (p for p in self.oracle.catalog.policies if p.table == table.name)
        return any(re.search(compared, policy.source) for policy in policies)

    def find_checks(self, table: TableInfo, column: TableColumn) -> str:
        checks = [
            text
            for text in table.constraints.values()
            if text.startswith("CHECK") and column.name.lower() in find_words(text)
        ]
        names = {name.lower() for name in table.columns}
        return " ".join([text for text in checks if len(find_words(text) & names) == 1] or checks)

    def choose_role(self, table: TableInfo, column: TableColumn, is_privileged: bool) -> Any:
        if column.is_generated or any(column.name in key.columns for key in table.foreign_keys):
            return None
        return self.values.choose_role(column, self.find_checks(table, column), is_privileged)

    def list_plain_columns(self, table: TableInfo) -> list[TableColumn]:
        """Returns the columns that affect neither identity, ownership nor privileges."""
        keys = table.primary_key + [name for key in table.foreign_keys for name in key.columns]
        return [
            column
            for column in table.columns.values()
            if not (column.is_generated or column.sequence or column.name in keys)
            and not self.is_user_column(table, column)
            and self.choose_role(table, column, is_privileged=True) is None
        ]

    def build_insert(
        self, caller: str, table: TableInfo, fixed: JsonRow, user: str, variant: int
    ) -> tuple[ApiRequest, RequestOutcome]:
        """Completes the values in `fixed` to a row. A stored row is the model if that fails."""
        assignable = [n for n, c in table.columns.items() if not (c.is_generated or c.sequence)]
        fixed = {name: value for name, value in fixed.items() if name in assignable}
        row = self.build_row(table, user, variant, False, fixed)
        request = ApiRequest(caller, "insert", table.name, row)
        request, outcome = self.repair_request(request, user, fixed)
        if outcome.code and (model := self.pick_row(table.name, user, variant, fixed)):
            row = {name: model[name] for name in assignable if not table.columns[name].default}
            copied = self.repair_request(replace(request, body=row | fixed), user, fixed)
            if copied[1].code in (None, "23505"):
                return copied
        return request, outcome

    def build_row(
        self, table: TableInfo, user: str, variant: int, is_full: bool, fixed: JsonRow | None = None
    ) -> JsonRow:
        """Builds a row with all columns, or with only the required ones and those of ownership."""
        row = dict(fixed or {})
        names_user = False
        for column in table.columns.values():
            if column.is_generated or column.sequence or column.name in row:
                continue
            is_user = self.is_user_column(table, column)
            is_link = is_user or any(column.name in key.columns for key in table.foreign_keys)
            if is_full or column.is_required or (is_link and "auth.uid" not in column.default):
                # A second user, such as a recipient, is somebody else.
                other = "owner" if user == "admin" else "admin"
                is_second = is_user and names_user and not column.name.endswith("_by")
                owner = other if is_second else user
                row = self.choose_columns(table, column, owner, variant, row) | row
            names_user |= is_user
        return row

    def choose_columns(
        self,
        table: TableInfo,
        column: TableColumn,
        user: str,
        variant: int,
        row: JsonRow | None = None,
    ) -> JsonRow:
        """Returns a value for the column, and for the other columns of its foreign key.

        Given the rest of the `row`, it prefers a parent that agrees with it.
        """
        for key in sorted(table.foreign_keys, key=lambda key: -len(key.columns)):
            if column.name in key.columns:
                return self._choose_parent(key, user, variant, row)
        return {column.name: self._choose_value(table, column, user, variant)}

    def guess_table(self, name: str) -> TableInfo | None:
        """Returns the table that a name such as `p_team_id` probably refers to."""
        for key in (key for t in self.oracle.catalog.tables.values() for key in t.foreign_keys):
            if key.columns == [name] and key.parent in self.oracle.catalog.tables:
                return self.oracle.catalog.tables[key.parent]
        stem = re.sub("_?(id|ids|uuid)$", "", name).rstrip("y")
        tables = [
            table
            for table in self.oracle.catalog.tables.values()
            if len(stem) > 2 and stem in strip_schema(table.name) and len(table.primary_key) == 1
        ]
        return min(tables, key=lambda table: len(table.name), default=None)

    def repair_request(
        self, request: ApiRequest, user: str, fixed: Container[str] = ()
    ) -> tuple[ApiRequest, RequestOutcome]:
        """Changes the columns that errors name, until the request succeeds or is denied."""
        table = self.oracle.catalog.tables[request.target]
        outcome = self.oracle.try_request(request)
        for attempt in range(REPAIR_ATTEMPTS_MAX):
            if outcome.code in (None, "42501", "42P17") or (outcome.is_raised and attempt > 4):
                break
            self.rejected.setdefault((table.name, outcome.culprit or str(outcome.code)), request)
            body = dict(request.body)
            for column in self._find_suspects(table, request, outcome, attempt):
                if column.is_nullable and attempt > 1 and self.values.rng.random() < 0.35:
                    body[column.name] = None
                else:
                    rest = {name: body[name] for name in body if name != column.name}
                    context = rest if attempt % 2 == 0 else None
                    body |= self.choose_columns(table, column, user, 2 + attempt, context)
            body |= {name: value for name, value in request.body.items() if name in fixed}
            if body != request.body:
                request = replace(request, body=body)
                outcome = self.oracle.try_request(request)
        return request, outcome

    def _find_suspects(
        self, table: TableInfo, request: ApiRequest, outcome: RequestOutcome, attempt: int
    ) -> list[TableColumn]:
        named = find_words(table.constraints.get(outcome.culprit, outcome.culprit))
        columns = [c for c in table.columns.values() if not c.is_generated and not c.sequence]
        suspects = [column for column in columns if column.name.lower() in named]
        if outcome.code == "23502" and suspects:
            return suspects
        if not suspects:
            mentioned = find_words(outcome.message)
            sent = [column for column in columns if column.name in request.body]
            suspects = [c for c in sent if c.name.lower() in mentioned and attempt < 2] or sent
        # The first column that names a user decides who owns the row, so it stays.
        first = next((column for column in columns if self.is_user_column(table, column)), None)
        return [column for column in suspects if column is not first]

    def _choose_parent(
        self, key: ForeignKey, user: str, variant: int, row: JsonRow | None
    ) -> JsonRow:
        tables = self.oracle.catalog.tables
        table = tables[key.table]
        targets = dict(zip(key.columns, key.parent_columns, strict=True))
        if key.parent == key.table and variant <= 0:
            return {name: None for name in targets if table.columns[name].is_nullable}
        # A reference that both tables require, such as that to a tenant, should be the same.
        if row is not None and key.parent in tables and key.parent != key.table:
            inherited = [(other.columns, other.parent) for other in tables[key.parent].foreign_keys]
            for other in table.foreign_keys:
                column = table.columns[other.columns[0]]
                is_shared = (other.columns, other.parent) in inherited and column.name != "id"
                if is_shared and column.is_required and not self.is_user_column(table, column):
                    targets.setdefault(column.name, column.name)
        known = {targets[n]: v for n, v in (row or {}).items() if n in targets and v is not None}
        parent = self.pick_row(key.parent, user, variant, known) or {}
        return {
            name: parent.get(target)
            for name, target in targets.items()
            if not table.columns[name].is_generated and (name in key.columns or parent.get(target))
        }

    def _choose_undeclared_parent(
        self, table: TableInfo, name: str, user: str, variant: int
    ) -> str | None:
        """Follows the foreign key that another table has on a string column of this name."""
        for key in (key for t in self.oracle.catalog.tables.values() for key in t.foreign_keys):
            if key.columns == [name] and key.parent != table.name:
                value = (self.pick_row(key.parent, user, variant) or {}).get(key.parent_columns[0])
                if isinstance(value, str):
                    return value
        return None

    def _choose_value(self, table: TableInfo, column: TableColumn, user: str, variant: int) -> Any:
        name, kind = column.name, column.type.name
        value = None
        if self.is_user_column(table, column):
            value = USER_IDS[user] if variant < 3 else self.values.rng.choice(list(USERS_BY_ID))
        elif kind == "uuid" and name.endswith("_id") and table.primary_key != [name]:
            parent = self.guess_table(name)
            if parent and (row := self.pick_row(parent.name, user, variant)):
                value = row[parent.primary_key[0]] if parent.primary_key else None
        elif kind in TEXT_TYPES and name.endswith("_id") and table.primary_key != [name]:
            value = self._choose_undeclared_parent(table, name, user, variant)
        elif "email" in name and kind in TEXT_TYPES and variant == 0:
            value = (self.pick_row(USERS_TABLE, user, 0) or {}).get("email")
        elif kind in TIME_TYPES and NEGATIVE_FLAG.search(name) and variant != 1:
            return None if column.is_nullable else self.values.choose_value(name, column.type, 0)
        if value is not None:
            return [value] if column.type.is_array else value
        if variant < 3 and (role := self.choose_role(table, column, user == "admin")) is not None:
            return role
        checks = self.find_checks(table, column)
        return self.values.choose_value(name, column.type, variant, checks, column.modifier)


def identify_row(table: TableInfo, row: JsonRow) -> JsonRow:
    comparable = ("uuid", *TEXT_TYPES, *INTEGER_TYPES)
    names = table.primary_key or [
        name
        for name, column in table.columns.items()
        if column.type.name in comparable and not column.type.is_array and row[name] is not None
    ]
    return {name: row[name] for name in names}
