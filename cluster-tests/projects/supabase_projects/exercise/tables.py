"""The requests that fill, read and change a project's tables through `/rest/v1`."""

from dataclasses import replace

from .catalog import TableColumn, TableInfo, strip_schema
from .requests import USER_IDS, ApiRequest, JsonRow
from .rows import RowBuilder, identify_row
from .users import list_callers
from .values import NUMBER_TYPES, PRIVILEGED, TEXT_TYPES, TIME_TYPES

# The owner and the variant of each seeded row. The newcomer owns nothing at first.
SEED_ROWS = (("admin", 0), ("owner", 0), ("owner", 1), ("admin", 1))
REJECTED_ROWS_MAX = 3
CHANGED_CHOICES_MAX = 3
UPDATED_COLUMNS_MAX = 12
# A larger table is read by key, because a response has a limited number of rows.
UNFILTERED_ROWS_MAX = 300


class TableScenario:
    def __init__(self, builder: RowBuilder, tables: list[TableInfo]) -> None:
        self._builder = builder
        self._oracle = builder.oracle
        self._readable = tables
        self._tables = [table for table in tables if not table.is_view]

    def seed_tables(self) -> None:
        for table in self._tables:
            self._seed_table(table)
        # Tables in a cycle, and those whose triggers need a later table, get a second chance.
        for table in self._tables:
            if not self._oracle.rows[table.name]:
                self._seed_table(table)

    def read_tables(self, is_thorough: bool) -> None:
        for table in self._readable:
            for caller in self._list_callers(table):
                request = ApiRequest(caller, "select", table.name, filters=self._limit_rows(table))
                outcome = self._oracle.record(request)
                if outcome.code == "42501":
                    granted = self._oracle.list_granted_columns(table, caller, "select")
                    request = replace(request, columns=granted)
                    if not request.columns:
                        continue
                    outcome = self._oracle.record(request)
                if is_thorough:
                    self._read_variations(table, request, bool(outcome.body))

    def insert_rows(self) -> None:
        for table in self._tables:
            for caller in self._list_callers(table):
                own = "newcomer" if caller == "anon" else caller
                foreign = "admin" if caller == "owner" else "owner"
                for user, is_full in ((own, False), (own, True), (foreign, False)):
                    row = self._builder.build_row(table, user, 0, is_full)
                    # The row is returned in one of two inserts, because that needs read access.
                    request = ApiRequest(caller, "insert", table.name, row, returns_rows=is_full)
                    self._oracle.record(self._builder.repair_request(request, user)[0])
            rejected = [r for (name, _), r in self._builder.rejected.items() if name == table.name]
            for request in rejected[:REJECTED_ROWS_MAX]:
                self._oracle.record(request)

    def update_rows(self) -> None:
        for table in self._tables:
            plain = self._builder.list_plain_columns(table)
            for caller in self._list_callers(table):
                for position, user in enumerate(self._list_row_owners(caller)):
                    if (row := self._builder.pick_row(table.name, user, 0)) is None:
                        continue
                    columns = self._builder.values.rng.sample(plain, min(2, len(plain)))
                    body: JsonRow = {}
                    for column in columns:
                        body |= self._builder.choose_columns(table, column, user, 2)
                    body = body or self._copy_row(table, row)
                    is_refused = self._update_row(caller, table, row, body, position == 0)
                    if is_refused and caller in ("owner", "admin"):
                        self._update_any_column(caller, table, row, plain)
                self._upsert_row(caller, table)
            if row := self._builder.pick_row(table.name, "owner", 1):
                self._update_any_column("service", table, row, plain)
            self._change_states(table, plain)

    def escalate_privileges(self) -> None:
        """Tries to take over rows, give them away and gain roles."""
        builder = self._builder
        for table in reversed(self._tables):
            users = [c for c in table.columns.values() if builder.is_user_column(table, c)]
            roles = self._choose_roles(table, is_privileged=True)
            for caller in list_callers(builder)[1:3]:
                if (row := builder.pick_row(table.name, caller, 0)) is None:
                    continue
                for column in users[:1]:
                    if target := builder.pick_row(table.name, "owner", 1):
                        body = builder.choose_columns(table, column, "newcomer", 0)
                        self._update_row(caller, table, target, body, returns_rows=False)
                if roles and caller == "owner":
                    self._update_row(caller, table, row, roles, returns_rows=False)
                    body = builder.build_row(table, caller, 1, is_full=False) | roles
                    self._oracle.record(ApiRequest(caller, "insert", table.name, body))

    def delete_rows(self) -> None:
        """Deletes from children first. The privileged user keeps the rows that grant access."""
        for table in reversed(self._tables):
            for caller in self._list_callers(table):
                for position, user in enumerate(self._list_row_owners(caller)):
                    if caller == "admin" and user == "admin" and self._grants_access(table):
                        continue
                    row = self._builder.pick_row(table.name, user, -1)
                    if row and (key := identify_row(table, row)):
                        request = ApiRequest(caller, "delete", table.name, filters=key)
                        self._oracle.record(replace(request, returns_rows=position == 0))
            has_trigger = any(t.table == table.name for t in self._oracle.catalog.triggers)
            row = self._builder.pick_row(table.name, "owner", -1)
            if has_trigger and row and not self._grants_access(table):
                key = identify_row(table, row)
                if key:
                    self._oracle.record(ApiRequest("service", "delete", table.name, filters=key))

    def _seed_table(self, table: TableInfo) -> None:
        builder = self._builder
        users = list_callers(builder)
        is_admin_list = PRIVILEGED.search(strip_schema(table.name)) is not None
        for user, variant in SEED_ROWS:
            if is_admin_list and user != "admin":
                continue
            # The first row keeps its defaults, because an arbitrary setting can lock users out.
            is_plain = (user, variant) == SEED_ROWS[0]
            for is_full, caller in (
                (not is_plain, "service"),
                (is_plain, "service"),
                (False, user),
            ):
                if caller != "service" and caller not in users:
                    continue
                row = builder.build_row(table, user, variant, is_full)
                request = ApiRequest(caller, "insert", table.name, row)
                request, outcome = builder.repair_request(request, user)
                if not outcome.code:
                    self._oracle.record(request)
                if not outcome.code or (outcome.code == "23505" and not is_full):
                    break
        # A sign-up trigger may have created the privileged user's row with an ordinary role.
        roles = self._choose_roles(table, is_privileged=True)
        for row in builder.sample_rows(table.name):
            if roles and USER_IDS["admin"] in row.values():
                if any(row[name] != value for name, value in roles.items()):
                    self._update_row("service", table, row, roles, returns_rows=False)
                break

    def _read_variations(self, table: TableInfo, request: ApiRequest, has_rows: bool) -> None:
        """Embeds for one user, and for other callers only if they can see a row."""
        sortable = [
            column.name
            for column in table.columns.values()
            if (column.type.name in (*TEXT_TYPES, *NUMBER_TYPES, *TIME_TYPES) or column.type.labels)
            and not column.type.is_array
            and (not request.columns or column.name in request.columns)
            and "random" not in column.default
        ]
        if sortable and request.caller in ("owner", "admin"):
            self._oracle.record(replace(request, order=self._builder.values.rng.choice(sortable)))
        for key in table.foreign_keys:
            parent = self._oracle.catalog.tables.get(key.parent)
            if parent not in self._tables or key.parent.split(".")[0] != table.name.split(".")[0]:
                continue
            assert parent is not None
            if request.caller == "owner" or has_rows:
                self._oracle.record(replace(request, embed=key))
            if request.caller == "owner" and parent is not table and not request.filters:
                reverse = ApiRequest("owner", "select", key.parent, embed=key, embeds_children=True)
                self._oracle.record(replace(reverse, filters=self._limit_rows(parent)))

    def _upsert_row(self, caller: str, table: TableInfo) -> None:
        row = self._builder.pick_row(table.name, "owner", 0)
        keys = [
            key
            for key in [*table.unique_keys, table.primary_key]
            if key
            and row
            and all(row[n] is not None and not table.columns[n].is_generated for n in key)
        ]
        if row and keys:
            body = self._copy_row(table, row) | {name: row[name] for name in keys[0]}
            request = ApiRequest(caller, "upsert", table.name, body, columns=keys[0])
            self._oracle.record(replace(request, returns_rows=caller == "owner"))

    def _update_any_column(
        self, caller: str, table: TableInfo, row: JsonRow, plain: list[TableColumn]
    ) -> None:
        """Looks for one column that grants, checks and triggers let the caller change."""
        key = identify_row(table, row)
        for column in plain[:UPDATED_COLUMNS_MAX] if key else []:
            body = self._builder.choose_columns(table, column, "owner", 2)
            request = ApiRequest(caller, "update", table.name, body, key)
            outcome = self._oracle.try_request(request)
            if not outcome.code or (outcome.is_raised and column is plain[0]):
                self._oracle.record(request)
            if not outcome.code:
                return

    def _change_states(self, table: TableInfo, plain: list[TableColumn]) -> None:
        """Moves a row through the values of its status columns, which triggers often watch."""
        if not any(trigger.table == table.name for trigger in self._oracle.catalog.triggers):
            return
        for column in plain:
            values = self._builder.values
            checks = self._builder.find_checks(table, column)
            choices = values.list_choices(column.name, column.type, checks)
            watched = [text for text in choices if text in values.find_compared(column.name)]
            for choice in [] if column.type.is_array else reversed(watched[:CHANGED_CHOICES_MAX]):
                row = self._builder.pick_row(table.name, "owner", 0)
                if row and row[column.name] != choice:
                    self._update_row("service", table, row, {column.name: choice}, False)

    def _update_row(
        self, caller: str, table: TableInfo, row: JsonRow, body: JsonRow, returns_rows: bool
    ) -> str | None:
        """Returns the code of the error, if there is one."""
        if body and (key := identify_row(table, row)):
            request = ApiRequest(caller, "update", table.name, body, key, returns_rows=returns_rows)
            return self._oracle.record(request).code
        return None

    def _copy_row(self, table: TableInfo, row: JsonRow) -> JsonRow:
        return {
            name: row[name]
            for name, column in table.columns.items()
            if not column.is_generated
            and not column.sequence
            and (column.is_required or self._builder.is_user_column(table, column))
        }

    def _limit_rows(self, table: TableInfo) -> JsonRow:
        rows = self._oracle.rows.get(table.name, [])
        return identify_row(table, rows[-1]) if len(rows) > UNFILTERED_ROWS_MAX else {}

    def _choose_roles(self, table: TableInfo, is_privileged: bool) -> JsonRow:
        roles = {
            name: self._builder.choose_role(table, column, is_privileged)
            for name, column in table.columns.items()
        }
        return {name: value for name, value in roles.items() if value is not None}

    def _grants_access(self, table: TableInfo) -> bool:
        is_admin_list = PRIVILEGED.search(strip_schema(table.name)) is not None
        return is_admin_list or bool(self._choose_roles(table, is_privileged=True))

    def _list_callers(self, table: TableInfo) -> list[str]:
        """One user is enough for a table that has no way to tell users apart."""
        callers = list_callers(self._builder)
        catalog = self._oracle.catalog
        guarded = {p.table for p in catalog.policies} | {t.table for t in catalog.triggers}
        if table.is_view or table.name in guarded or "owner" not in callers:
            return callers
        return ["anon", "owner"]

    @staticmethod
    def _list_row_owners(caller: str) -> tuple[str, ...]:
        """Returns the users whose rows a caller tries to change."""
        return ("owner",) if caller in ("anon", "newcomer") else ("owner", "admin")
