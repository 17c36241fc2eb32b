"""Tries requests on a PostgreSQL server without changing it, to compare two servers' decisions."""

from dataclasses import dataclass

import psycopg

from .catalog import read_catalog
from .oracle import PostgresOracle
from .recording import Recording
from .requests import USER_IDS, ApiRequest, encode_json

EXCERPT_CHARACTERS_MAX = 300


@dataclass
class AccessDecision:
    request: ApiRequest
    code: str | None
    message: str = ""
    # The rows that a table returned, or the number of rows that a write added, changed or removed
    # in each table. Written values and the results of functions can be random.
    effect: str = ""
    row_count: int = 0

    def __str__(self) -> str:
        outcome = f"{self.code} {self.message}" if self.code else self.effect
        return outcome[:EXCERPT_CHARACTERS_MAX]


def list_access_requests(recording: Recording) -> list[ApiRequest]:
    """The recorded requests, and an attempt of each caller to delete all rows of each table."""
    requests = {repr(step.request): step.request for step in recording.steps}
    callers = ["anon", "service", *USER_IDS]
    deletes = [ApiRequest(it, "delete", name) for name in recording.primary_keys for it in callers]
    return [*requests.values(), *deletes]


def read_decisions(dsn: str, requests: list[ApiRequest]) -> list[AccessDecision]:
    with psycopg.connect(dsn, autocommit=True, prepare_threshold=None) as connection:
        connection.execute("set search_path = public, extensions")
        oracle = PostgresOracle(connection, read_catalog(connection), "")
        oracle.refresh_claims(None)
        return [_read_decision(oracle, request) for request in requests]


def _read_decision(oracle: PostgresOracle, request: ApiRequest) -> AccessDecision:
    try:
        result = oracle.run(request, commit=False)
    except LookupError:
        oracle.connection.execute("rollback")
        return AccessDecision(request, "missing", "the table or function does not exist")
    if result.outcome.code:
        return AccessDecision(request, result.outcome.code, result.outcome.message)
    if request.action == "select":
        rows = result.outcome.body
        # A view can show the time, and embedded rows have no order.
        is_stable = not oracle.catalog.tables[request.target].is_view and not request.embed
        effect = "".join(sorted(map(encode_json, rows))) if is_stable else ""
        return AccessDecision(request, None, "", f"{len(rows)} rows {effect}", len(rows))
    changes = {}
    for name, rows in sorted(result.tables.items()):
        old, new = (set(map(encode_json, version)) for version in (oracle.rows[name], rows))
        changes[name] = (len(old - new), len(new - old))
    return AccessDecision(request, None, "", str(changes), sum(map(max, changes.values())))
