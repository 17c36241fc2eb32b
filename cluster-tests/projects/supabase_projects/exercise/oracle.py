"""Runs requests on PostgreSQL and records their outcomes, their effects and their random values."""

import re
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any

import psycopg

from .catalog import (
    OBJECTS_TABLE,
    PLATFORM_SCHEMAS,
    USERS_TABLE,
    Connection,
    ProjectCatalog,
    TableColumn,
    quote_name,
    quote_qualified,
)
from .coverage import CoverageTracker
from .dependencies import DependencyGraph
from .recording import LOAD_STEP, RecordedStep, Recording
from .requests import (
    AUTH_ACTIONS,
    READ_ACTIONS,
    TABLE_WRITES,
    USER_IDS,
    ApiRequest,
    JsonRow,
    RequestOutcome,
    build_inspection,
    encode_json,
)
from .translation import find_overloads, quote_literal, translate_request

# Each sequence that numbers a column restarts in a range of its own. Its values are then as
# recognizable as UUIDs, and gaps that failed statements leave do not matter.
SEQUENCE_START = 7_100_001
SEQUENCE_RANGE = 10_000
# A smaller integer is too common to be masked wherever it appears.
FRESH_INTEGER_MIN = 100_000
STATEMENT_TIMEOUT = "8s"
CLOCK_OR_RANDOM = re.compile(r"random|uuid_generate|now\(|current_time|clock_time", re.IGNORECASE)
GENERATED_AT_LOAD = re.compile(r"[0-9a-f-]{32,}|\d{4}-\d\d-\d\dT[\d:]+\.\d+.*")


@dataclass
class TrialResult:
    outcome: RequestOutcome
    time: float
    tables: dict[str, list[JsonRow]] = field(default_factory=dict)
    # For each table, the `pg_trigger.tgtype` bits of the operations that wrote to it.
    events: dict[str, int] = field(default_factory=dict)
    called_functions: set[int] = field(default_factory=set)


class PostgresOracle:
    def __init__(self, connection: Connection, catalog: ProjectCatalog, sources: str) -> None:
        self.catalog = catalog
        self.connection = connection
        self.coverage = CoverageTracker(catalog)
        self._graph = DependencyGraph(catalog)
        self._stored = [USERS_TABLE, *(t.name for t in catalog.tables.values() if not t.is_view)]
        self._stored.append(OBJECTS_TABLE)
        connection.execute(
            f"""set timezone = 'UTC'; set track_functions = 'all'; set jit = off;
                set synchronous_commit = off; set statement_timeout = '{STATEMENT_TIMEOUT}';
                set search_path = public, extensions"""
        )
        self._prepare_counters()
        self._counter_sequences = self._restart_sequences()
        self._sequence_reset = self._save_sequences()
        self.rows = self._read_tables(self._stored)
        self._claims: dict[str, JsonRow] = {}
        self.recording = Recording(time.time(), _encode_tables(self.rows))
        self._mark_loaded_values(sources.lower())

    def try_request(self, request: ApiRequest) -> RequestOutcome:
        """Returns the outcome that the request would have, and changes nothing."""
        try:
            self._begin(request, "")
            return self._execute(request)
        finally:
            self._roll_back()

    def record(self, request: ApiRequest) -> RequestOutcome:
        """Runs the request twice, commits the second run, and marks the values that differ."""
        index = len(self.recording.steps)
        table = self.catalog.tables.get(request.target)
        is_repeatable = request.action in READ_ACTIONS and not (table and table.is_view)
        result = self._run(request, commit=False)
        has_values = result.tables or result.outcome.body or result.outcome.is_raised
        if (has_values and not is_repeatable) or request.action == "create_bucket":
            first = set(_list_values(result))
            result = self._run(request, commit=True)
            for value in _list_values(result):
                if value not in first and _is_recognizable(value):
                    self.recording.fresh_values.setdefault(value, index)
        changed = {name: rows for name, rows in result.tables.items() if rows != self.rows[name]}
        self.coverage.observe(request, result.outcome, self.rows, result.events)
        self.coverage.observe_triggers(
            request, result.outcome, result.events, result.called_functions
        )
        self.rows.update(changed)
        if USERS_TABLE in changed:
            self._claims.clear()
        step = RecordedStep(request, result.outcome, result.time, _encode_tables(changed))
        step.reads, step.writes = self._graph.find_tables(request)
        if request.action in TABLE_WRITES:
            step.other_codes = self._find_other_codes(request, result.outcome)
        self.recording.steps.append(step)
        return result.outcome

    def _find_other_codes(self, request: ApiRequest, outcome: RequestOutcome) -> set[str]:
        """Finds the error that comes next when the cause of the first one is taken away."""
        table = self.catalog.tables[request.target]
        altered = f"alter table {quote_qualified(table.name)}"
        if outcome.is_raised:
            setup = "set local session_replication_role = replica;"
        elif outcome.code == "42501":
            setup, request = "", replace(request, caller="service")
        elif outcome.code == "23502" and outcome.culprit in table.columns:
            setup = f"{altered} alter {quote_name(outcome.culprit)} drop not null;"
        elif outcome.code in ("23505", "23514") and outcome.culprit in table.constraints:
            setup = f"{altered} drop constraint {quote_name(outcome.culprit)} cascade;"
        else:
            return set()
        try:
            self._begin(request, setup)
            code = self._execute(request).code
        except psycopg.DatabaseError:
            # A primary key must stay NOT NULL, and a unique index is not a constraint.
            return set()
        finally:
            self._roll_back()
        return {code} if code else set()

    def _run(self, request: ApiRequest, commit: bool) -> TrialResult:
        is_read = request.action in READ_ACTIONS
        before = None if is_read else self._read_counters("begin;")
        self._begin(request, "")
        now = time.time()
        result = TrialResult(self._execute(request), now)
        if before and not result.outcome.code:
            tables, calls = self._read_counters("reset role;")
            for name, old, new in zip(self._stored, before[0], tables, strict=True):
                bits = sum(bit for bit, a, b in zip((4, 16, 8), old, new, strict=True) if a != b)
                if bits:
                    result.events[name] = bits
            result.called_functions = {int(oid) for oid in calls if calls[oid] != before[1][oid]}
            result.tables = self._read_tables(list(result.events))
        if commit and not result.outcome.code:
            self.connection.execute("commit")
            self._sequence_reset = self._save_sequences()
        else:
            self._roll_back()
        return result

    def _begin(self, request: ApiRequest, setup: str) -> None:
        if request.action in AUTH_ACTIONS:
            role, claims = "supabase_auth_admin", ""
        else:
            role = {"anon": "anon", "service": "service_role"}.get(request.caller, "authenticated")
            claims = encode_json({"role": role} | self._build_claims(request.caller))
        is_read_only = request.action in READ_ACTIONS
        if request.action == "rpc":
            is_read_only = not find_overloads(self.catalog, request)[0].is_volatile
        is_idle = self.connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
        self.connection.execute(
            f"""{"begin;" if is_idle else ""} {setup} set local role {role};
                set local request.jwt.claims = {quote_literal(claims)};
                set local request.headers = '{{}}';
                {"set transaction read only" if is_read_only else ""}"""
        )

    def _build_claims(self, caller: str) -> JsonRow:
        """Returns the claims of a token that was just refreshed."""
        if caller in USER_IDS and caller not in self._claims:
            users = (row for row in self.rows[USERS_TABLE] if row["id"] == USER_IDS[caller])
            user = next(users, {})
            self._claims[caller] = {
                "sub": USER_IDS[caller],
                "aud": "authenticated",
                "aal": "aal1",
                "is_anonymous": False,
                "email": user.get("email"),
                "user_metadata": user.get("raw_user_meta_data"),
                "app_metadata": user.get("raw_app_meta_data"),
            }
        return self._claims.get(caller, {})

    def _execute(self, request: ApiRequest) -> RequestOutcome:
        if request.action == "rpc" and len(find_overloads(self.catalog, request)) > 1:
            return RequestOutcome(code="PGRST203", message="ambiguous overload")
        if request.action == "download" and request.body["is_public"]:
            self.connection.execute("reset role")
        statement = translate_request(self.catalog, request)
        try:
            cursor = self.connection.execute(f"{statement}; set constraints all immediate")
        except psycopg.Error as error:
            if error.sqlstate is None:
                raise
            details = error.diag
            return RequestOutcome(
                code=error.sqlstate,
                message=details.message_primary or "",
                is_raised=details.source_function == "exec_stmt_raise",
                culprit=details.constraint_name or details.column_name or "",
                context=details.context or "",
            )
        row = cursor.fetchone() if cursor.description else None
        if request.action == "download":
            is_found = row and row[0]
            return RequestOutcome() if is_found else RequestOutcome(code="404", message="not found")
        return RequestOutcome(row[0] if row else None)

    def _roll_back(self) -> None:
        self.connection.execute(f"rollback; {self._sequence_reset}")

    def _read_tables(self, names: list[str]) -> dict[str, list[JsonRow]]:
        if not names:
            return {}
        return {
            names[n]: rows or [] for n, rows in self.connection.execute(build_inspection(names))
        }

    def _prepare_counters(self) -> None:
        oids = ", ".join(f"{quote_literal(quote_qualified(n))}::regclass" for n in self._stored)
        functions = ", ".join(str(trigger.function_oid) for trigger in self.catalog.triggers)
        self.connection.execute(
            f"""prepare read_counters as select
                (select json_agg(array[pg_stat_get_xact_tuples_inserted(t),
                    pg_stat_get_xact_tuples_updated(t), pg_stat_get_xact_tuples_deleted(t)])
                 from unnest(array[{oids}]) t),
                (select coalesce(json_object_agg(f, pg_stat_get_xact_function_calls(f)), '{{}}')
                 from unnest(array[{functions}]::oid[]) f)"""
        )

    def _read_counters(self, setup: str) -> tuple[list[list[int]], dict[str, int | None]]:
        cursor = self.connection.execute(f"{setup} execute read_counters")
        cursor.nextset()
        tables, calls = cursor.fetchall()[0]
        return tables, calls

    def _restart_sequences(self) -> list[str]:
        """Restarts the sequences that number columns, and returns the names of the others."""
        restarted = []
        for table in self.catalog.tables.values():
            for column in table.columns.values():
                if (
                    column.sequence
                    and column.name in table.primary_key
                    and column.type.name != "int2"
                ):
                    start = SEQUENCE_START + len(restarted) * SEQUENCE_RANGE
                    self.connection.execute("select setval(%s, %s)", [column.sequence, start])
                    restarted.append(column.sequence)
        others = self.connection.execute(
            """select c.oid::regclass::text from pg_class c
               join pg_namespace n on n.oid = relnamespace
               where relkind = 'S' and nspname !~ %s and c.oid <> all(%s::regclass[])""",
            [PLATFORM_SCHEMAS, restarted],
        )
        return [name for (name,) in others]

    def _save_sequences(self) -> str:
        """Returns statements that undo a rolled-back request's use of the other sequences."""
        statements = []
        for name in self._counter_sequences:
            cursor = self.connection.execute(f"select last_value, is_called from {name}")
            value, is_called = cursor.fetchall()[0]
            statements.append(f"select setval({quote_literal(name)}, {value}, {is_called})")
        return "; ".join(statements)

    def _mark_loaded_values(self, sources: str) -> None:
        """Marks the random values and timestamps that the migrations generated."""
        literals = set(re.findall(r"'([^'\n]*)(?=')", sources))
        for name, table in self.catalog.tables.items():
            for row in self.rows.get(name, []):
                for column in table.columns.values():
                    for value in _list_scalars(row[column.name]):
                        if _is_generated(column, value) and value.lower() not in literals:
                            self.recording.fresh_values[value] = LOAD_STEP


def _is_generated(column: TableColumn, value: Any) -> bool:
    if not isinstance(value, str):
        return False
    if column.type.name.startswith("timestamp") or not CLOCK_OR_RANDOM.search(column.default):
        return GENERATED_AT_LOAD.fullmatch(value) is not None
    return True


def _is_recognizable(value: Any) -> bool:
    return not isinstance(value, int) or abs(value) >= FRESH_INTEGER_MIN


def _encode_tables(tables: dict[str, list[JsonRow]]) -> dict[str, list[str]]:
    """Interns the rows, so that a recording stores each version of a row once."""
    return {name: [sys.intern(encode_json(row)) for row in rows] for name, rows in tables.items()}


def _list_values(result: TrialResult) -> Iterator[Any]:
    return _list_scalars([result.outcome.body, result.outcome.message, result.tables])


def _list_scalars(value: Any) -> Iterator[Any]:
    if isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            if isinstance(item, dict | list):
                yield from _list_scalars(item)
            elif item is not None:
                yield item
    elif value is not None:
        yield value
