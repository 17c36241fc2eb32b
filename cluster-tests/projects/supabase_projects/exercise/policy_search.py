"""Searches for requests that give each policy the outcomes that it still lacks."""

from .catalog import OBJECTS_TABLE, USERS_TABLE, PolicyInfo, TableInfo, find_words
from .conditions import TARGET, ColumnBindings, ConditionReader
from .files import build_file_request, read_buckets
from .policies import concerns_bucket, is_constant
from .preconditions import PreconditionWriter, convert_values
from .requests import USER_IDS, ApiRequest, JsonRow, find_role
from .rows import RowBuilder, identify_row
from .users import list_callers

ATTEMPTS_MAX = 6
UPDATED_COLUMNS_MAX = 4
FILE_ACTIONS_BY_COMMAND = {"r": "download", "a": "upload", "w": "overwrite", "d": "remove"}


class PolicySearch:
    def __init__(self, builder: RowBuilder, tables: list[TableInfo]) -> None:
        self._builder = builder
        self._oracle = builder.oracle
        self._rng = builder.values.rng
        self._tables = {table.name: table for table in tables}
        self._writer = PreconditionWriter(builder, tables)

    def cover_policies(self, commands: str) -> None:
        """Visits parents first, but children first for deletes. The newcomer gains no access."""
        users = [user for user in ("admin", "owner") if user in list_callers(self._builder)]
        names = [*self._tables, OBJECTS_TABLE] if users else []
        for name in reversed(names) if commands == "d" else names:
            for policy in (p for command in commands for p in self._list_policies(name, command)):
                for attempt in range(ATTEMPTS_MAX):
                    if not self._list_missing(policy):
                        break
                    user = users[-1] if attempt % 3 == 2 else users[0]
                    command = policy.command.replace("*", "rra"[attempt // 2])
                    if name == OBJECTS_TABLE:
                        self._try_file(policy, command, user, attempt)
                    elif command == "a":
                        self._try_new_row(policy, user, attempt)
                    else:
                        self._try_stored_row(policy, command, user, attempt)

    def _list_policies(self, table: str, commands: str) -> list[PolicyInfo]:
        policies = self._oracle.catalog.policies
        return [p for p in policies if p.table == table and p.command in commands and p.roles]

    def _list_missing(self, policy: PolicyInfo) -> list[bool]:
        """Denial comes first, because an allowed request changes the row."""
        seen = self._oracle.policies.outcomes[policy]
        return [] if is_constant(policy) else [it for it in (False, True) if it not in seen]

    def _list_callers(self, policy: PolicyInfo) -> list[str]:
        """A user's outcome says more about a policy than that of `anon`, so users come first."""
        anon, *users = list_callers(self._builder)
        return [caller for caller in (*users, anon) if find_role(caller) in policy.roles]

    def _read_bindings(self, policy: PolicyInfo, user: str, is_new: bool) -> ColumnBindings:
        account = next(row for row in self._oracle.rows[USERS_TABLE] if row["id"] == USER_IDS[user])
        return ConditionReader(self._oracle.catalog, account, self._rng).read_policy(policy, is_new)

    def _record_if_useful(self, request: ApiRequest) -> bool:
        result = self._oracle.run(request, commit=False)
        is_useful = bool(self._oracle.find_new_outcomes(request, result))
        if is_useful:
            self._oracle.record(request)
        return is_useful

    def _try_new_row(self, policy: PolicyInfo, user: str, attempt: int) -> None:
        builder, table = self._builder, self._tables[policy.table]
        if True in self._list_missing(policy):
            bindings = self._read_bindings(policy, user, is_new=True)
            if attempt % 2 == 0:
                values = convert_values(table, bindings.collect_values(TARGET))
                request, _ = builder.build_insert("service", table, values, user, attempt)
                bindings.bind_row(TARGET, request.body)
            if attempt > 0:
                self._writer.satisfy_bindings(bindings, user, attempt - 1)
            values = convert_values(table, bindings.collect_values(TARGET))
            caller = user if "authenticated" in policy.roles else "anon"
            request, outcome = builder.build_insert(caller, table, values, user, attempt // 2)
            self._try_denied_insert(policy, request.body)
            if not outcome.code or outcome.code.startswith("23"):
                self._record_if_useful(request)
        if False in self._list_missing(policy):
            values = self._choose_other_values(policy, attempt) if attempt % 2 else {}
            request, _ = builder.build_insert("service", table, values, user, attempt)
            self._try_denied_insert(policy, request.body)

    def _try_denied_insert(self, policy: PolicyInfo, body: JsonRow) -> None:
        for caller in self._list_callers(policy):
            if False in self._list_missing(policy):
                self._record_if_useful(ApiRequest(caller, "insert", policy.table, body))

    def _try_stored_row(self, policy: PolicyInfo, command: str, user: str, attempt: int) -> None:
        """The first attempt uses only existing rows."""
        table = self._tables[policy.table]
        prepared = None
        if attempt > 0 and True in self._list_missing(policy):
            prepared = self._prepare_accepted_row(policy, command, user, attempt - 1)
        elif attempt > 0:
            values = self._choose_other_values(policy, attempt)
            prepared = self._writer.insert_row(table, values, user, attempt)
        for is_allowed in self._list_missing(policy):
            for caller in self._list_callers(policy):
                rows = [*self._builder.sample_rows(table.name), *filter(None, [prepared])]
                results = self._oracle.evaluate_policy(caller, policy, rows, is_new=False)
                rows = [row for row, it in zip(rows, results, strict=False) if it == is_allowed]
                for row in rows[-1:] + self._rng.sample(rows[:-1], len(rows) > 1):
                    for request in self._build_requests(caller, table, command, row):
                        if is_allowed in self._list_missing(policy):
                            self._record_if_useful(request)
                if is_allowed not in self._list_missing(policy):
                    break

    def _prepare_accepted_row(
        self, policy: PolicyInfo, command: str, user: str, variant: int
    ) -> JsonRow | None:
        """A write also needs a read policy, and a restrictive policy needs a permissive one."""
        table = self._tables[policy.table]
        row = self._builder.pick_row(table.name, user, variant) if variant % 2 == 0 else None
        row = self._satisfy_policy(policy, row, user, variant, is_new=False)
        needs = [([policy], True)] if command == "w" else []
        for needed in dict.fromkeys((command, "r")):
            policies = self._list_policies(table.name, f"{needed}*")
            needs.append(([other for other in policies if other.is_permissive], False))
        for policies, is_new in needs:
            if row and policies:
                results = (self._oracle.evaluate_policy(user, p, [row], is_new) for p in policies)
                if [True] not in results:
                    other = self._rng.choice(policies)
                    row = self._satisfy_policy(other, row, user, variant, is_new)
        return row

    def _satisfy_policy(
        self, policy: PolicyInfo, row: JsonRow | None, user: str, variant: int, is_new: bool
    ) -> JsonRow | None:
        """Adapts other tables to `row`, or without one, inserts a row that suits them."""
        table, writer = self._tables[policy.table], self._writer
        bindings = self._read_bindings(policy, user, is_new)
        bindings.bind_row(TARGET, row or {})
        writer.satisfy_bindings(bindings, user, variant)
        values = convert_values(table, bindings.collect_values(TARGET))
        row = row or writer.insert_row(table, values, user, variant - 1)
        row = row or self._builder.pick_row(table.name, user, variant)
        if row is None:
            return None
        values = writer.fill_links(table, row, bindings.list_columns(TARGET), user) | values
        return writer.update_row(table, row, values, user) or row

    def _choose_other_values(self, policy: PolicyInfo, variant: int) -> JsonRow:
        """Varies the columns that the table's policies mention, since all of them must refuse."""
        table = self._tables[policy.table]
        policies = self._list_policies(table.name, f"{policy.command}*")
        words = find_words(" ".join(other.source for other in policies))
        values: JsonRow = {}
        for name, column in table.columns.items():
            if name.lower() in words and not (column.is_generated or name in table.primary_key):
                values |= self._builder.choose_columns(table, column, "owner", variant, values)
        return values

    def _build_requests(
        self, caller: str, table: TableInfo, command: str, row: JsonRow
    ) -> list[ApiRequest]:
        key = identify_row(table, row)
        if command == "r":
            columns = self._oracle.list_granted_columns(table, caller, "select")
            columns = columns if len(columns) < len(table.columns) else []
            return [ApiRequest(caller, "select", table.name, filters=key, columns=columns)]
        if not key:
            return []
        if command == "d":
            return [ApiRequest(caller, "delete", table.name, filters=key)]
        names = self._oracle.list_granted_columns(table, caller, "update")
        names = [name for name in names if not table.columns[name].is_generated]
        plain = [c for c in self._builder.list_plain_columns(table) if c.name in names]
        bodies = [
            self._builder.choose_columns(table, column, "owner", 2)
            for column in self._rng.sample(plain, min(len(plain), UPDATED_COLUMNS_MAX))
        ]
        requests = [ApiRequest(caller, "update", table.name, body, key) for body in bodies]
        # An update that changes nothing shows its outcome only by returning the row.
        return requests + [
            ApiRequest(caller, "update", table.name, {name: row[name]}, key, returns_rows=True)
            for name in names[-1:]
        ]

    def _try_file(self, policy: PolicyInfo, command: str, user: str, attempt: int) -> None:
        buckets = [it for it in read_buckets(self._oracle) if concerns_bucket(policy, it.name)]
        if not buckets:
            return
        bucket = buckets[attempt % len(buckets)]
        bindings = self._read_bindings(policy, user, command == "a")
        self._writer.satisfy_bindings(bindings, user, attempt)
        values = bindings.collect_values(TARGET)
        depth = max((int(name) for name in values if name.isdigit()), default=0)
        folders = "".join(f"{values.get(str(n + 1), 'folder')}/" for n in range(depth))
        name = str(values.get("name") or f"{folders}{self._builder.values.create_uuid()}.png")
        for caller in (user, "service") if command != "a" else ():
            upload = build_file_request(caller, "upload", bucket, name)
            if not self._oracle.try_request(upload).code:
                self._oracle.record(upload)
        for caller in self._list_callers(policy):
            action = FILE_ACTIONS_BY_COMMAND[command]
            self._record_if_useful(build_file_request(caller, action, bucket, name))
