"""Calls a project's functions with arguments that are drawn from existing rows."""

import re
from typing import Any

from .catalog import FunctionInfo, TableInfo, ValueType, find_words, strip_schema
from .requests import USER_IDS, ApiRequest, JsonRow, RequestOutcome, encode_json
from .rows import USER_LIKE, RowBuilder
from .users import list_callers
from .values import INTEGER_TYPES, TEXT_TYPES

DESTRUCTIVE = re.compile(r"\b(delete\s+from|truncate)\b", re.IGNORECASE)
SEARCH_ATTEMPTS_MAX = 12
CAST_TYPES = {
    "int": "int4", "integer": "int4", "smallint": "int2", "bigint": "int8", "boolean": "bool",
    "numeric": "numeric", "decimal": "numeric", "uuid": "uuid", "date": "date",
    "timestamptz": "timestamptz",
}  # fmt: skip


def is_destructive(function: FunctionInfo) -> bool:
    return DESTRUCTIVE.search(function.source) is not None


def call_function(builder: RowBuilder, function: FunctionInfo) -> None:
    """Calls as each caller. If none succeeds, the function may be meant for the service key."""
    results = [_call_as(builder, function, caller) for caller in list_callers(builder)]
    if not any(results):
        _call_as(builder, function, "service")


def _call_as(builder: RowBuilder, function: FunctionInfo, caller: str) -> bool:
    """Calls with own and foreign arguments, and looks for some that succeed."""
    own = {"anon": "newcomer", "service": "admin"}.get(caller, caller)
    foreign = "admin" if caller == "owner" else "owner"
    sent: set[str] = set()
    has_succeeded = False
    for user, variant in ((own, 0), (foreign, 0), (foreign, 1)):
        body = _build_arguments(builder, function, user, variant)
        if encode_json(body) in sent:
            continue
        sent.add(encode_json(body))
        outcome = _record_call(builder, function, caller, body)
        if outcome.message.startswith("permission denied for function"):
            return False
        has_succeeded |= not outcome.code
    if has_succeeded or caller in ("anon", "newcomer") or not function.parameters:
        return has_succeeded
    for attempt in range(SEARCH_ATTEMPTS_MAX):
        body = _build_arguments(builder, function, (own, foreign)[attempt % 2], 2 + attempt // 2)
        if not builder.oracle.try_request(ApiRequest(caller, "rpc", function.name, body)).code:
            return not _record_call(builder, function, caller, body).code
    return False


def _record_call(
    builder: RowBuilder, function: FunctionInfo, caller: str, body: JsonRow
) -> RequestOutcome:
    outcome = builder.oracle.record(ApiRequest(caller, "rpc", function.name, body))
    rows, source = outcome.body, function.source.lower()
    # The order is specified if the function's only query ends with ORDER BY a result column.
    sorted_by = re.findall(r"order\s+by\s+(?:\w+\.)?(\w+)[^;()]*(?:;|$)", source)
    has_rows = function.returns_row and isinstance(rows, list) and rows
    if has_rows and sorted_by and sorted_by[-1] in rows[0] and source.count("return query") <= 1:
        builder.oracle.recording.steps[-1].ordered_by = sorted_by[-1]
    return outcome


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
    is_json = value_type.name in ("json", "jsonb") and not value_type.is_array
    if is_json and (payload := _build_payload(builder, function, tables, name, user, variant)):
        return payload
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
    parent = builder.guess_table(stem) if is_key and re.search("ids?$", stem) else None
    for key in parent.primary_key[:1] if parent else []:
        if parent and _is_compatible(parent.columns[key].type, value_type):
            sources.insert(0, (parent, key))
    value = None
    if value_type.name == "uuid" and USER_LIKE.search(stem) and (variant < 2 or not sources):
        value = USER_IDS[user]
    elif sources and not builder.values.find_compared(name) and variant % 4 != 1 + 2 * is_key:
        table, column = sources[0] if variant < 2 else builder.values.rng.choice(sources)
        value = (builder.pick_row(table.name, user, variant) or {}).get(column)
    if value is None:
        if sources and not builder.values.find_compared(name) and not value_type.is_array:
            table, column = sources[0]
            return builder.choose_columns(table, table.columns[column], user, variant).get(column)
        return builder.values.choose_value(name, value_type, variant)
    return [value] if value_type.is_array and not isinstance(value, list) else value


def _build_payload(
    builder: RowBuilder,
    function: FunctionInfo,
    tables: list[TableInfo],
    name: str,
    user: str,
    variant: int,
) -> Any:
    """Builds a JSON argument with the keys that the function reads from it or its elements."""
    escaped = re.escape(name)
    is_array = re.search(
        rf"array_(elements|length)\w*\((coalesce\()?{escaped}\s*[,)]",
        function.source,
        re.IGNORECASE,
    )
    holder = r"\w+" if is_array else escaped
    payload = {}
    for key, cast in re.findall(
        rf"\b{holder}\s*->>\s*'(\w+)'(?:[^:\n]{{0,8}}::(\w+))?", function.source
    ):
        columns = [table.columns[key].type for table in tables if key in table.columns]
        kind = CAST_TYPES.get(cast.lower(), "text")
        scalars = [found for found in columns if not found.name.startswith("json")]
        value_type = scalars[0] if scalars else ValueType(kind, kind, (), False, "")
        if key not in payload or cast:
            payload[key] = _choose_argument(
                builder, function, tables, key, value_type, user, variant
            )
    return [payload] if is_array and payload else payload


def _is_compatible(column: ValueType, parameter: ValueType) -> bool:
    if column.is_array and not parameter.is_array:
        return False
    if parameter.name in TEXT_TYPES:
        return column.name in (*TEXT_TYPES, "uuid") or bool(column.labels)
    return column.name == parameter.name or {column.name, parameter.name} <= set(INTEGER_TYPES)
