"""Runs requests on PostgreSQL and records their outcomes, their effects and their random values."""

import time
from dataclasses import dataclass, field, replace
from typing import Any

import psycopg

from .catalog import (
    OBJECTS_TABLE,
    USERS_TABLE,
    Connection,
    PolicyInfo,
    ProjectCatalog,
    TableInfo,
    quote_name,
    quote_qualified,
)
from .claims import build_claims, find_token_hook
from .coverage import CoverageTracker
from .dependencies import DependencyGraph
from .freshness import find_fresh_values, find_loaded_values
from .policies import PolicyTracker, build_policy_query, create_policy_functions
from .recording import LOAD_STEP, RecordedStep, Recording
from .requests import (
    AUTH_ACTIONS,
    READ_ACTIONS,
    TABLE_METHODS,
    TABLE_WRITES,
    USER_IDS,
    ApiRequest,
    JsonRow,
    RequestOutcome,
    encode_json,
    find_role,
)
from .sequences import build_sequence_reset, restart_key_sequences
from .table_reader import TableReader
from .translation import find_overloads, quote_literal, translate_request

STATEMENT_TIMEOUT = "8s"
# `random()` is often reduced to a few possible values, on which two runs can agree.
EXTRA_RANDOM_RUNS = 3
OTHER_ERRORS_MAX = 10
USER_TIMES_QUERY = """select coalesce(json_agg(moment), '[]') from auth.users,
    unnest(array[created_at, updated_at, email_confirmed_at, last_sign_in_at]) moment
    where moment is not null"""


@dataclass
class TrialResult:
    outcome: RequestOutcome
    period: tuple[float, float]
    tables: dict[str, list[JsonRow]] = field(default_factory=dict)
    written_rows: list[JsonRow] = field(default_factory=list)
    # For each table, the `pg_trigger.tgtype` bits of the operations that wrote to it.
    events: dict[str, int] = field(default_factory=dict)
    called_functions: set[int] = field(default_factory=set)
    # The timestamps of `auth.users`, which `tables` omits but a function can return.
    user_times: list[str] = field(default_factory=list)

    def collect_values(self) -> list[Any]:
        return [self.outcome.body, self.outcome.message, self.written_rows, self.user_times]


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
        create_policy_functions(connection, catalog)
        self.policies = PolicyTracker(catalog, self.evaluate_policy)
        self._counter_sequences = restart_key_sequences(connection, catalog)
        self._sequence_reset = build_sequence_reset(self.connection, self._counter_sequences)
        self._reader = TableReader(connection)
        self.rows = self._read_tables(self._stored)
        self._token_hook = find_token_hook(catalog)
        self._claims: dict[str, JsonRow] = {}
        self.recording = Recording(time.time(), self._reader.encode_tables(self.rows))
        loaded = find_loaded_values(catalog, self.rows, self._read_user_times(), sources)
        self.recording.fresh_values.update(dict.fromkeys(loaded, LOAD_STEP))

    def try_request(self, request: ApiRequest) -> RequestOutcome:
        """Returns the outcome that the request would have, and changes nothing."""
        try:
            self._begin(request, "")
            return self._execute(request)
        finally:
            self._roll_back()

    def list_granted_columns(self, table: TableInfo, caller: str, privilege: str) -> list[str]:
        cursor = self.connection.execute(
            "select c from unnest(%s::text[]) c where has_column_privilege(%s, %s, c, %s)",
            [list(table.columns), find_role(caller), quote_qualified(table.name), privilege],
        )
        return [name for (name,) in cursor]

    def evaluate_policy(
        self, caller: str, policy: PolicyInfo, rows: list[JsonRow], is_new: bool
    ) -> list[bool]:
        """Returns whether the policy accepts each row, or nothing if its expression fails."""
        try:
            action = {"a": "insert", "w": "update", "d": "delete"}.get(policy.command, "select")
            self._begin(ApiRequest(caller, action, policy.table), "")
            ((results,),) = self.connection.execute(build_policy_query(policy, rows, is_new))
            return list(results)
        except psycopg.DatabaseError:
            return []
        finally:
            self._roll_back()

    def find_new_outcomes(
        self, request: ApiRequest, result: TrialResult
    ) -> list[tuple[PolicyInfo, bool]]:
        """Returns the outcomes of policies that recording this uncommitted request would add."""
        before, after = self.rows.get(request.subject, []), result.tables.get(request.subject)
        return self.policies.find_new_outcomes(request, result.outcome, before, after)

    def record(self, request: ApiRequest) -> RequestOutcome:
        """Runs the request twice, commits the second run, and marks the values that differ."""
        index = len(self.recording.steps)
        table = self.catalog.tables.get(request.target)
        is_repeatable = request.action in READ_ACTIONS and not (table and table.is_view)
        result = self.run(request, commit=False)
        for policy, is_allowed in self.find_new_outcomes(request, result):
            self.policies.outcomes[policy].add(is_allowed)
        has_values = result.tables or result.outcome.body or result.outcome.is_raised
        if (has_values and not is_repeatable) or request.action == "create_bucket":
            runs = [result.collect_values()]
            for _ in range(EXTRA_RANDOM_RUNS if self._graph.can_call_random(request) else 0):
                runs.append(self.run(request, commit=False).collect_values())
            result = self.run(request, commit=True)
            for value in find_fresh_values(runs, result.collect_values()):
                if self.recording.fresh_values.setdefault(value, index) != index:
                    self.recording.recurring_values.add(value)
        elif self._counter_sequences and not is_repeatable:
            # A request that fails or changes no row can still use up sequence values.
            result = self.run(request, commit=True)
        changed = {name: rows for name, rows in result.tables.items() if rows != self.rows[name]}
        self.coverage.observe(request, result.outcome, self.rows, result.events)
        self.coverage.observe_triggers(
            request, result.outcome, result.events, result.called_functions
        )
        self.rows.update(changed)
        step = RecordedStep(
            request, result.outcome, result.period, self._reader.encode_tables(changed)
        )
        is_sign_in = request.action == "sign_in"
        if USERS_TABLE in changed or (self._token_hook and (changed or is_sign_in)):
            step.token_hooks = self.refresh_claims(request.target if is_sign_in else None)
        step.reads, step.writes = self._graph.find_tables(request)
        if request.action in TABLE_WRITES:
            step.other_codes = self._find_other_codes(request, result.outcome)
        self.recording.steps.append(step)
        return result.outcome

    def _find_other_codes(self, request: ApiRequest, outcome: RequestOutcome) -> set[str]:
        """Finds the errors that follow when the cause of each earlier one is taken away."""
        codes: set[str] = set()
        setup = ""
        for _ in range(OTHER_ERRORS_MAX):
            if outcome.code == "42501" and not outcome.is_raised and request.caller != "service":
                request = replace(request, caller="service")
            elif removal := _build_cause_removal(outcome):
                setup += removal
            else:
                break
            try:
                self._begin(request, setup)
                outcome = self._execute(request)
            except psycopg.DatabaseError:
                # For example, the column of a primary key must stay NOT NULL.
                break
            finally:
                self._roll_back()
            if outcome.code:
                codes.add(outcome.code)
        return codes

    def run(self, request: ApiRequest, commit: bool) -> TrialResult:
        start = time.time()
        is_read = request.action in READ_ACTIONS
        before = None if is_read else self._read_counters("begin;")
        self._begin(request, "")
        outcome = self._execute(request)
        result = TrialResult(outcome, (start, time.time()))
        if before and not result.outcome.code:
            tables, calls = self._read_counters("reset role;")
            for name, old, new in zip(self._stored, before[0], tables, strict=True):
                bits = sum(bit for bit, a, b in zip((4, 16, 8), old, new, strict=True) if a != b)
                if bits:
                    result.events[name] = bits
            result.called_functions = {int(oid) for oid in calls if calls[oid] != before[1][oid]}
            result.tables = self._read_tables(list(result.events))
            for name, rows in result.tables.items():
                unchanged = set(map(id, self.rows[name]))
                result.written_rows += [row for row in rows if id(row) not in unchanged]
            if USERS_TABLE in result.events:
                result.user_times = self._read_user_times()
        if commit:
            self.connection.execute("rollback" if result.outcome.code else "commit")
            self._sequence_reset = build_sequence_reset(self.connection, self._counter_sequences)
        else:
            self._roll_back()
        return result

    def _begin(self, request: ApiRequest, setup: str) -> None:
        if request.action in AUTH_ACTIONS:
            role, claims = "supabase_auth_admin", ""
        else:
            role = find_role(request.caller)
            claims = encode_json({"role": role} | self._claims.get(request.caller, {}))
        is_read_only = request.action in READ_ACTIONS
        if request.action == "rpc":
            is_read_only = not find_overloads(self.catalog, request)[0].is_volatile
        is_idle = self.connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
        self.connection.execute(
            f"""{"begin;" if is_idle else ""} {setup} set local role {role};
                set local request.jwt.claims = {quote_literal(claims)};
                set local request.method = '{TABLE_METHODS.get(request.action, "POST")}';
                set local request.headers = '{{}}';
                {"set transaction read only" if is_read_only else ""}"""
        )

    def refresh_claims(self, signed_in: str | None) -> dict[str, str | None]:
        """Users always call with a token that reflects their current account.

        Returns the users who need a new token from AeroDB, and the hook that applies to each.
        """
        hooks: dict[str, str | None] = {}
        for user, user_id in USER_IDS.items():
            for row in self.rows[USERS_TABLE]:
                if row["id"] == user_id:
                    claims, hook = build_claims(self.connection, row, self._token_hook)
                    if self._token_hook and (user == signed_in or claims != self._claims.get(user)):
                        hooks[user] = hook
                    self._claims[user] = claims
        return hooks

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
            is_raised = details.source_function == "exec_stmt_raise"
            # PostgreSQL 18 has a new code for RESTRICT. The versions that Supabase runs do not.
            is_restricted = error.sqlstate == "23001" and not is_raised
            return RequestOutcome(
                code="23503" if is_restricted else error.sqlstate,
                message=details.message_primary or "",
                is_raised=is_raised,
                culprit=details.constraint_name or details.column_name or "",
                table=f"{details.schema_name}.{details.table_name}" if details.table_name else "",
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
        return {name: self._reader.read_table(name) for name in names}

    def _read_user_times(self) -> list[str]:
        ((times,),) = self.connection.execute(USER_TIMES_QUERY)
        return list(times)

    def _prepare_counters(self) -> None:
        # The counters of a partitioned table are those of its partitions.
        relations = self.connection.execute(
            """select position, coalesce(relid, root)::oid
               from unnest(%s::regclass[]) with ordinality roots(root, position)
               left join pg_partition_tree(root) on true""",
            [list(map(quote_qualified, self._stored))],
        )
        functions = ", ".join(str(trigger.function_oid) for trigger in self.catalog.triggers)
        self.connection.execute(
            f"""prepare read_counters as select
                (select json_agg(counts order by position) from (
                    select position, array[sum(pg_stat_get_xact_tuples_inserted(t)),
                        sum(pg_stat_get_xact_tuples_updated(t)),
                        sum(pg_stat_get_xact_tuples_deleted(t))] counts
                    from (values {", ".join(map(str, relations))}) relations(position, t)
                    group by position) sums),
                (select coalesce(json_object_agg(f, pg_stat_get_xact_function_calls(f)), '{{}}')
                 from unnest(array[{functions}]::oid[]) f)"""
        )

    def _read_counters(self, setup: str) -> tuple[list[list[int]], dict[str, int | None]]:
        cursor = self.connection.execute(f"{setup} execute read_counters")
        cursor.nextset()
        tables, calls = cursor.fetchall()[0]
        return tables, calls


def _build_cause_removal(outcome: RequestOutcome) -> str | None:
    if outcome.is_raised:
        return "set local session_replication_role = replica;"
    if not outcome.culprit or not outcome.table:
        return None
    table, culprit = quote_qualified(outcome.table), quote_name(outcome.culprit)
    if outcome.code == "23502":
        return f"alter table {table} alter {culprit} drop not null;"
    return f"""alter table {table} drop constraint if exists {culprit} cascade;
        drop index if exists {quote_name(outcome.table.split(".")[0])}.{culprit};"""
