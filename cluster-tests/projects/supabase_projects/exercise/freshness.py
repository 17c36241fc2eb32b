"""Finds the values that depend on randomness or on the clock, which no two runs share."""

import re
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

from .catalog import USERS_TABLE, ProjectCatalog, TableColumn
from .requests import JsonRow

TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\d([T ])\d\d:\d\d:\d\d(?:\.\d+)?(Z|[+-][\d:]+)?")
CLOCK_OR_RANDOM = re.compile(r"random|uuid_generate|now\(|current_time|clock_time", re.I)
GENERATED_AT_LOAD = re.compile(r"[0-9a-f-]{32,}|\d{4}-\d\d-\d\dT[\d:]+\.\d+.*")
# A smaller integer is too common to be masked wherever it appears.
FRESH_INTEGER_MIN = 100_000
NOW_SECONDS_MAX = 3


def parse_time(text: str) -> float:
    parsed = datetime.fromisoformat(text)
    return (parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)).timestamp()


def find_fresh_values(earlier_runs: list[Any], last_run: Any) -> list[Any]:
    """Returns the scalars of the last run of a request that an earlier run did not produce."""
    repeated = set.intersection(*(set(list_scalars(run)) for run in earlier_runs))
    return [
        value
        for value in set(list_scalars(last_run))
        if (_is_now(value) if value in repeated else _is_recognizable(value))
    ]


def find_loaded_values(
    catalog: ProjectCatalog, rows: dict[str, list[JsonRow]], user_times: list[str], sources: str
) -> list[str]:
    """Returns the IDs, tokens and timestamps in `rows` that are not literals of `sources`."""
    literals = set(re.findall(r"""['"]([^'"\n]*)(?=['"])""", sources.lower()))
    user_ids = [row["id"] for row in rows.get(USERS_TABLE, []) if row["id"] not in literals]
    times = [t for t in user_times if GENERATED_AT_LOAD.fullmatch(t) and t.lower() not in literals]
    values = [
        value
        for table in catalog.tables.values()
        for row in rows.get(table.name, [])
        for column in table.columns.values()
        for value in list_scalars(row[column.name])
        if isinstance(value, str) and _is_generated(column, value) and value.lower() not in literals
    ]
    return user_ids + times + values


def _is_generated(column: TableColumn, value: str) -> bool:
    if column.type.name.startswith(("timestamp", "date")):
        return GENERATED_AT_LOAD.fullmatch(value) is not None
    return bool(CLOCK_OR_RANDOM.search(column.default) or GENERATED_AT_LOAD.fullmatch(value))


def _is_recognizable(value: Any) -> bool:
    return isinstance(value, str) or value != int(value) or abs(value) >= FRESH_INTEGER_MIN


def _is_now(value: Any) -> bool:
    """Finds the current time in whole seconds, which is often the same in both runs."""
    if isinstance(value, str):
        value = parse_time(value) if "." not in value and TIMESTAMP.fullmatch(value) else 0
    return bool(abs(value - time.time()) < NOW_SECONDS_MAX)


def list_scalars(value: Any) -> Iterator[Any]:
    if isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            if isinstance(item, dict | list):
                yield from list_scalars(item)
            elif item is not None:
                yield item
    elif value is not None:
        yield value
