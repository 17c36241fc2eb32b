"""Evaluates single policies, and tracks which of them allowed and denied a recorded request."""

import re
from collections import defaultdict
from collections.abc import Callable

from .catalog import (
    OBJECTS_TABLE,
    Connection,
    PolicyInfo,
    ProjectCatalog,
    quote_name,
    quote_qualified,
    strip_schema,
)
from .requests import FILE_ACTIONS, ApiRequest, JsonRow, RequestOutcome, find_role
from .translation import quote_literal

# The `pg_policy.polcmd` of each action.
POLICY_COMMANDS = {
    "select": "r", "download": "r", "insert": "a", "upload": "a",
    "update": "w", "overwrite": "w", "delete": "d", "remove": "d",
}  # fmt: skip
# The words of an expression that depends only on the caller's role.
ROLE_WORDS = re.compile(
    r"auth\.role\(\)|auth\.jwt\(\)( AS jwt\))? ->> 'role'|auth\.uid\(\)( AS uid\))? IS NOT NULL"
    r"|'\w+'|::\w+|\b(true|false|SELECT|AS \w+|CURRENT_USER|ANY|ARRAY|AND|OR)\b"
)

# Takes a caller, a policy, rows, and whether they are new. Returns whether it accepts each row.
PolicyEvaluator = Callable[[str, PolicyInfo, list[JsonRow], bool], list[bool]]


def create_policy_functions(connection: Connection, catalog: ProjectCatalog) -> None:
    """Like a policy, such a function resolves names now and runs with the caller's privileges."""
    for policy in catalog.policies:
        rows = f"json_populate_recordset(null::{quote_qualified(policy.table)}, $1)"
        for is_new in (False, True):
            connection.execute(
                f"""create function pg_temp.policy_{policy.oid}_{is_new}(json) returns boolean[]
                    return array(select ({policy.choose_expression(is_new)}) is true
                                 from {rows} {quote_name(strip_schema(policy.table))})"""
            )


def build_policy_query(policy: PolicyInfo, rows: list[JsonRow], is_new: bool) -> str:
    if policy.table == OBJECTS_TABLE:
        rows = [r | {"owner": r["owner_id"], "path_tokens": r["name"].split("/")} for r in rows]
    return f"select pg_temp.policy_{policy.oid}_{is_new}({quote_literal(rows)})"


def is_constant(policy: PolicyInfo) -> bool:
    """Returns whether only the caller's role, and the bucket of a file, decide the result."""
    source = policy.source
    if policy.table == OBJECTS_TABLE:
        source = source.replace("bucket_id", "")
    return not re.search(r"\w", ROLE_WORDS.sub("", source))


def is_reachable(policy: PolicyInfo, exposed_schemas: list[str]) -> bool:
    """Returns whether a user can send a request to the table that the policy applies to."""
    schemas = [*exposed_schemas, "storage", "realtime"]
    return bool(policy.roles) and policy.table.split(".")[0] in schemas


def concerns_bucket(policy: PolicyInfo, bucket: str) -> bool:
    return f"'{bucket}'" in policy.source or not re.search("bucket_id = ('|ANY)", policy.source)


class PolicyTracker:
    """An outcome counts if the policy's own expression and the response agree about a row."""

    def __init__(self, catalog: ProjectCatalog, evaluate: PolicyEvaluator) -> None:
        self._catalog = catalog
        self._evaluate = evaluate
        self.outcomes: dict[PolicyInfo, set[bool]] = defaultdict(set)

    def find_new_outcomes(
        self,
        request: ApiRequest,
        outcome: RequestOutcome,
        before: list[JsonRow],
        after: list[JsonRow] | None,
    ) -> list[tuple[PolicyInfo, bool]]:
        """Needs the database as it was before the request. `after` is set if it wrote the table."""
        command = POLICY_COMMANDS.get(request.action)
        policies = [
            policy
            for policy in self._catalog.policies
            if policy.table == request.subject
            and policy.command in (command, "*")
            and find_role(request.caller) in policy.roles
            and len(self.outcomes[policy]) < 2
            and (policy.table != OBJECTS_TABLE or concerns_bucket(policy, request.target))
        ]
        is_public = request.action == "download" and request.body["is_public"]
        if not command or not policies or request.embed or is_public:
            return []
        violation = re.fullmatch(
            rf'new row violates row-level security policy (?:"(.*)" )?(\(USING expression\) )?'
            rf'for table "{re.escape(strip_schema(request.subject))}"',
            outcome.message,
        )
        if violation and command == "a":
            # The error names a restrictive policy, or else every permissive one refused the row.
            # If the row is returned, a read policy causes the same error.
            return [
                (policy, False)
                for policy in policies
                if (policy.name == violation[1] if violation[1] else policy.is_permissive)
                and not (request.returns_rows or False in self.outcomes[policy])
            ]
        decided = _split_rows(request, outcome, before, after, violation is not None)
        is_new = command == "a" or (violation is not None and not violation[2])
        return [
            (policy, is_allowed)
            for policy in policies
            for is_allowed, rows in decided.items()
            if rows
            and is_allowed not in self.outcomes[policy]
            and is_allowed in self._evaluate(request.caller, policy, rows, is_new)
        ]


def _split_rows(
    request: ApiRequest,
    outcome: RequestOutcome,
    before: list[JsonRow],
    after: list[JsonRow] | None,
    is_violation: bool,
) -> dict[bool, list[JsonRow]]:
    """Returns the rows for which the request was allowed (`True`) and denied (`False`)."""
    filters = request.filters
    if request.action in FILE_ACTIONS:
        filters = {"bucket_id": request.target, "name": request.body["name"]}
    rows = [row for row in before if filters.items() <= row.items()]
    if is_violation:
        return {False: [row | request.body for row in rows]}
    if outcome.code == "404":
        return {False: rows}
    if outcome.code:
        # PostgreSQL checks keys only for a row that the policies have accepted.
        if outcome.code in ("23503", "23505") and not outcome.context:
            return {True: [request.body] if request.action == "insert" else rows}
        return {}
    if request.action == "select":
        split: dict[bool, list[JsonRow]] = {True: [], False: []}
        for row in rows:
            split[{name: row[name] for name in request.columns or row} in outcome.body].append(row)
        return split
    if request.action in ("insert", "upload"):
        return {True: [row for row in after or [] if row not in before]}
    return {request.action == "download" or after is not None: rows}
