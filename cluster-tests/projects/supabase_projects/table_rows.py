"""Compares the stored rows of all tables after `aerodb move`, and after a round trip."""

import json
from collections import Counter
from collections.abc import Sequence
from typing import Any

import psycopg
from psycopg import sql

from .findings import DIFFERENT_ROWS, RouteFinding, generalize_message
from .node import AeroNode, NodeError

EXCERPT_CHARACTERS_MAX = 400

# The tables that migrations create. Those of the stand-ins have other owners.
_LIST_TABLES = """
    select n.nspname, c.relname from pg_class c join pg_namespace n on n.oid = c.relnamespace
    where c.relkind in ('r', 'p') and not c.relispartition and c.relowner = 'postgres'::regrole
      and not exists (select from pg_depend where objid = c.oid and deptype = 'e')
    order by 1, 2
"""
# Missing and empty metadata are the same to an application.
_USERS = "(select id, email, coalesce(raw_user_meta_data, '{}') as metadata from auth.users)"
# What a round trip must also preserve.
_ROUND_TRIP_QUERIES = [
    "(select id, encrypted_password, email_confirmed_at is null as pending from auth.users)",
    "(select user_id, provider, provider_id from auth.identities where provider <> 'email')",
    "(select id, public, file_size_limit, allowed_mime_types from storage.buckets)",
    """(select schemaname, sequencename, last_value from pg_sequences
        where sequenceowner = 'postgres' and schemaname <> 'cron' and last_value is not null)""",
]

# The rows that each query returns on PostgreSQL, as JSON objects.
ExpectedRows = dict[str, list[Any]]


def read_expected_rows(dsn: str, queries: Sequence[str] = ()) -> ExpectedRows:
    with psycopg.connect(dsn) as connection:
        tables = [sql.Identifier(*row).as_string() for row in connection.execute(_LIST_TABLES)]
        return {
            table: [row for (row,) in connection.execute(_make_query(table).encode())]
            for table in [*tables, _USERS, *queries]
        }


def compare_rows(node: AeroNode, expected: ExpectedRows) -> list[RouteFinding]:
    findings = []
    for table, rows in expected.items():
        try:
            actual = [row for (row,) in node.query_rows(_make_query(table))]
        except NodeError as error:
            cause = generalize_message(str(error))
            findings.append(RouteFinding(DIFFERENT_ROWS, cause, f"{table}: {error}"))
            continue
        findings += _compare_table(table, rows, actual, "on AeroDB")
    return findings


def compare_servers(original_dsn: str, restored_dsn: str) -> list[RouteFinding]:
    expected = read_expected_rows(original_dsn, _ROUND_TRIP_QUERIES)
    actual = read_expected_rows(restored_dsn, _ROUND_TRIP_QUERIES)
    findings = []
    for table, rows in expected.items():
        if table in actual:
            findings += _compare_table(table, rows, actual[table], "after the round trip")
        else:
            findings.append(RouteFinding(DIFFERENT_ROWS, "a table is missing", table))
    return findings


def _compare_table(
    table: str, rows: list[Any], actual: list[Any], where: str
) -> list[RouteFinding]:
    wanted, found = Counter(map(_normalize_row, rows)), Counter(map(_normalize_row, actual))
    if wanted == found:
        return []
    cause = "values change" if len(rows) == len(actual) else "the number of rows changes"
    detail = f"{table}: {len(rows)} rows on PostgreSQL, {len(actual)} {where}\n"
    detail += _describe_mismatch(list(wanted - found), list(found - wanted))
    return [RouteFinding(DIFFERENT_ROWS, cause, detail)]


def _make_query(table: str) -> str:
    return f"select to_jsonb(stored_row) from {table} stored_row"


def _normalize_row(row: Any) -> str:
    """Makes 1.0 and 1 equal, as they are for a JavaScript client."""

    def parse_number(text: str) -> float | int:
        number = float(text)
        return int(number) if number.is_integer() else number

    return json.dumps(json.loads(json.dumps(row), parse_float=parse_number), sort_keys=True)


def _describe_mismatch(missing: list[str], unexpected: list[str]) -> str:
    """Shows the columns in which one missing row differs from the most similar unexpected row."""
    if not missing or not unexpected:
        label = "missing" if missing else "unexpected"
        return f"{label}: {(missing or unexpected)[0][:EXCERPT_CHARACTERS_MAX]}"
    wanted = json.loads(missing[0])

    def list_changes(found: dict[str, Any]) -> list[str]:
        return [
            f"{column}: {wanted.get(column)!r} became {found.get(column)!r}"
            for column in sorted(wanted | found)
            if wanted.get(column, ...) != found.get(column, ...)
        ]

    changes = min((list_changes(json.loads(row)) for row in unexpected), key=len)
    return "; ".join(changes)[:EXCERPT_CHARACTERS_MAX]
