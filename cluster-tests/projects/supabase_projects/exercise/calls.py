"""Calls a project's functions with arguments that are drawn from existing rows."""

import re
from typing import Any

from .catalog import FunctionInfo, TableInfo, ValueType, find_words, strip_schema
from .requests import USER_IDS, ApiRequest, JsonRow, encode_json
from .rows import USER_LIKE, RowBuilder
from .users import list_callers
from .values import INTEGER_TYPES, TEXT_TYPES

DESTRUCTIVE = re.compile(r"\b(delete\s+from|truncate)\b", re.IGNORECASE)
SEARCH_ATTEMPTS_MAX = 8


def is_destructive(function: FunctionInfo) -> bool:
    return DESTRUCTIVE.search(function.source) is not None


def call_function(builder: RowBuilder, function: FunctionInfo) -> None:
    """Calls as each caller with own and foreign arguments, and looks for some that succeed."""
    oracle = builder.oracle
    for caller in list_callers(builder):
        own = "stranger" if caller == "anon" else caller
        foreign = "admin" if caller == "owner" else "owner"
        sent: set[str] = set()
        has_succeeded = False
        for user, variant in ((own, 0), (foreign, 0), (foreign, 1)):
            body = _build_arguments(builder, function, user, variant)
            if encode_json(body) not in sent and caller in list_callers(builder):
                sent.add(encode_json(body))
                has_succeeded |= not _record_call(builder, function, caller, body)
        if has_succeeded or caller in ("anon", "stranger") or not function.parameters:
            continue
        for attempt in range(SEARCH_ATTEMPTS_MAX):
            body = _build_arguments(builder, function, (own, foreign)[attempt % 2], 2 + attempt)
            if not oracle.try_request(ApiRequest(caller, "rpc", function.name, body)).code:
                _record_call(builder, function, caller, body)
                break


def _record_call(
    builder: RowBuilder, function: FunctionInfo, caller: str, body: JsonRow
) -> str | None:
    outcome = builder.oracle.record(ApiRequest(caller, "rpc", function.name, body))
    rows = outcome.body
    clauses = re.findall(
        r"order\s+by\s+(?:\w+\.)?(\w+)[^;()]*(?:;|$)", function.source, re.IGNORECASE
    )
    if clauses and function.returns_row and isinstance(rows, list) and rows:
        if clauses[-1] in rows[0] and function.source.lower().count("return query") <= 1:
            builder.oracle.recording.steps[-1].ordered_by = clauses[-1]
    return outcome.code


def _build_arguments(
    builder: RowBuilder, function: FunctionInfo, user: str, variant: int
) -> JsonRow:
    """Variant 1 omits the optional arguments."""
    parameters = list(function.parameters.items())
    if variant == 1:
        parameters = parameters[: function.required_count]
    words = find_words(function.source)
    tables = [
        table
        for table in builder.oracle.catalog.tables.values()
        if strip_schema(table.name).lower() in words and not table.is_view
    ]
    return {
        name: _choose_argument(builder, function, tables, name, value_type, user, variant)
        for name, value_type in parameters
    }


def _choose_argument(
    builder: RowBuilder,
    function: FunctionInfo,
    tables: list[TableInfo],
    name: str,
    value_type: ValueType,
    user: str,
    variant: int,
) -> Any:
    stem = re.sub(r"^(p_|_|in_|input_|target_|new_|v_)|_(param|input|arg)$", "", name)
    escaped = re.escape(name)
    compared = re.findall(rf"(\w+)\)?\s*=\s*(?:\w+\()?(?:\w+\.)?{escaped}\b", function.source)
    sources = [
        (table, column)
        for column in [*compared, stem]
        for table in tables
        if column in table.columns and _is_compatible(table.columns[column].type, value_type)
    ]
    is_key = value_type.name in ("uuid", *INTEGER_TYPES)
    if is_key and (parent := builder.guess_table(stem)) and parent.primary_key:
        if _is_compatible(parent.columns[parent.primary_key[0]].type, value_type):
            sources.insert(0, (parent, parent.primary_key[0]))
    value = None
    if value_type.name == "uuid" and USER_LIKE.search(stem) and (variant < 2 or not sources):
        value = USER_IDS[user]
    elif sources and not builder.values.find_compared(name) and variant % 4 != 1 + 2 * is_key:
        table, column = sources[0] if variant < 2 else builder.values.rng.choice(sources)
        value = (builder.pick_row(table.name, user, variant) or {}).get(column)
    if value is None:
        if sources and not builder.values.find_compared(name) and not value_type.is_array:
            table, column = sources[0]
            return builder.choose_columns(table, table.columns[column], user, variant)[column]
        return builder.values.choose_value(name, value_type, variant)
    return [value] if value_type.is_array and not isinstance(value, list) else value


def _is_compatible(column: ValueType, parameter: ValueType) -> bool:
    if column.is_array and not parameter.is_array:
        return False
    if parameter.name in TEXT_TYPES:
        return column.name in (*TEXT_TYPES, "uuid") or bool(column.labels)
    return column.name == parameter.name or {column.name, parameter.name} <= set(INTEGER_TYPES)
