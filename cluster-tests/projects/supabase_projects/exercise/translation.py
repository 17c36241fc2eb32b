"""Translates requests into the SQL that PostgREST, Supabase Auth and Supabase Storage issue."""

from typing import Any

from .catalog import FunctionInfo, ProjectCatalog, quote_name, quote_qualified
from .requests import (
    AUTH_ACTIONS,
    FILE_ACTIONS,
    FILE_CONTENT,
    USER_IDS,
    ApiRequest,
    encode_json,
)

RESPONSE_ROWS_MAX = 1000


def quote_literal(value: Any) -> str:
    if value is None:
        return "null"
    text = value if isinstance(value, str) else encode_json(value)
    return "'" + text.replace("'", "''") + "'"


def translate_request(catalog: ProjectCatalog, request: ApiRequest) -> str:
    """Returns a statement whose only value, if it has one, is the response body."""
    if request.action in AUTH_ACTIONS:
        return _translate_auth(request)
    if request.action in FILE_ACTIONS:
        return _translate_file(request)
    if request.action == "create_bucket":
        name = quote_literal(request.target)
        return f"insert into storage.buckets (id, name) values ({name}, {name})"
    if request.action == "rpc":
        return _translate_call(find_overloads(catalog, request)[0], request)
    if request.action == "select":
        return _translate_select(catalog, request)
    return _translate_write(request)


def find_overloads(catalog: ProjectCatalog, request: ApiRequest) -> list[FunctionInfo]:
    """Returns the functions that match by argument names, which is all that PostgREST considers."""
    return [
        function
        for function in catalog.functions
        if function.name == request.target
        and function.is_callable
        and set(list(function.parameters)[: function.required_count])
        <= set(request.body)
        <= set(function.parameters)
    ]


def _aggregate_rows(source: str) -> str:
    return f"select coalesce(json_agg(response_row), '[]') from {source} response_row"


def _build_conditions(request: ApiRequest) -> str:
    terms = [f"t.{quote_name(k)} = {quote_literal(v)}" for k, v in request.filters.items()]
    return " where " + " and ".join(terms) if terms else ""


def _translate_select(catalog: ProjectCatalog, request: ApiRequest) -> str:
    columns = ", ".join(f"t.{quote_name(name)}" for name in request.columns) or "t.*"
    if key := request.embed:
        child, parent = ("e", "t") if request.embeds_children else ("t", "e")
        join = " and ".join(
            f"{child}.{quote_name(left)} = {parent}.{quote_name(right)}"
            for left, right in zip(key.columns, key.parent_columns, strict=True)
        )
        table = catalog.tables[key.table]
        is_unique = set(key.columns) in map(set, [table.primary_key, *table.unique_keys])
        is_array = request.embeds_children and not is_unique
        value = "coalesce(json_agg(e.*), '[]')" if is_array else "row_to_json(e.*)"
        other = quote_qualified(key.table if request.embeds_children else key.parent)
        columns += f", (select {value} from {other} e where {join}) as embedded"
    order = f" order by t.{quote_name(request.order)} desc" if request.order else ""
    source = f"{quote_qualified(request.target)} t{_build_conditions(request)}{order}"
    return _aggregate_rows(f"(select {columns} from {source} limit {RESPONSE_ROWS_MAX})")


def _translate_write(request: ApiRequest) -> str:
    table = quote_qualified(request.target)
    names = [quote_name(name) for name in request.body]
    record = f"json_populate_record(null::{table}, {quote_literal(request.body)}) body"
    if request.action == "delete":
        statement = f"delete from {table} t{_build_conditions(request)}"
    elif request.action == "update":
        assignments = ", ".join(f"{name} = body.{name}" for name in names)
        statement = f"update {table} t set {assignments} from {record}{_build_conditions(request)}"
    elif names:
        columns = ", ".join(names)
        statement = f"insert into {table} as t ({columns}) select {columns} from {record}"
    else:
        statement = f"insert into {table} as t default values"
    if request.action == "upsert":
        target = ", ".join(map(quote_name, request.columns))
        assignments = ", ".join(f"{name} = excluded.{name}" for name in names)
        statement += f" on conflict ({target}) do update set {assignments}"
    if request.returns_rows:
        return f"with written as ({statement} returning t.*) {_aggregate_rows('written')}"
    # PostgREST counts the rows this way. It needs no privilege, but a rule can make it fail.
    return f"with written as ({statement} returning 1) select null"


def _translate_call(function: FunctionInfo, request: ApiRequest) -> str:
    names = {quote_name(name): function.parameters[name].sql for name in request.body}
    arguments = ", ".join(f"{name} := body.{name}" for name in names)
    source = f"{quote_qualified(function.name)}({arguments})"
    if not function.returns_row and not function.returns_void:
        # As in PostgREST, so that a result of type `record` needs no list of columns.
        source = f"lateral (select {source} as value offset 0)"
    if names:
        definitions = ", ".join(f"{name} {sql}" for name, sql in names.items())
        source = f"json_to_record({quote_literal(request.body)}) body({definitions}), {source}"
    if function.returns_void:
        return f"select null from {source} result"
    if function.returns_row:
        rows = f"(select result.* from {source} result)"
        value = "coalesce(json_agg(r.*), '[]')"
    else:
        rows = f"(select result.value as result from {source} result)"
        value = "coalesce(json_agg(r.result), '[]')"
    return f"select {value}{'' if function.returns_set else ' -> 0'} from {rows} r"


def _translate_auth(request: ApiRequest) -> str:
    user_id = quote_literal(USER_IDS[request.target])
    body = {key: quote_literal(value) for key, value in request.body.items()}
    if request.action == "sign_up":
        provider = """'{"provider": "email", "providers": ["email"]}'::jsonb"""
        return f"""insert into auth.users
            (id, aud, role, email, raw_user_meta_data, raw_app_meta_data, created_at, updated_at)
            values ({user_id}, 'authenticated', 'authenticated', {body["email"]},
            {body["user_metadata"]}, {provider} || {body["app_metadata"]}, now(), now())"""
    if request.action == "delete_user":
        return f"delete from auth.users where id = {user_id}"
    if request.action == "update_user":
        change = f"raw_user_meta_data = raw_user_meta_data || {body['user_metadata']}"
    elif request.action == "confirm":
        change = "email_confirmed_at = now()"
    else:
        change = "last_sign_in_at = now()"
    return f"update auth.users set {change}, updated_at = now() where id = {user_id}"


def _translate_file(request: ApiRequest) -> str:
    bucket, name = quote_literal(request.target), quote_literal(request.body["name"])
    in_bucket = f"storage.objects where bucket_id = {bucket}"
    if request.action == "download":
        return f"select count(*) > 0 from {in_bucket} and name = {name}"
    if request.action == "list":
        entry = f"split_part(substr(name, length({name}) + 1), '/', 1)"
        return f"""select coalesce(json_agg(distinct {entry}), '[]')
            from {in_bucket} and starts_with(name, {name})"""
    if request.action == "remove":
        return f"""with removed as (delete from {in_bucket} and name = {name} returning *)
            select coalesce(json_agg(name), '[]') from removed"""
    owner = quote_literal(USER_IDS.get(request.caller))
    metadata = quote_literal({"mimetype": request.body["type"], "size": len(FILE_CONTENT)})
    statement = f"""insert into storage.objects (bucket_id, name, owner, owner_id, metadata)
        values ({bucket}, {name}, {owner}, {owner}, {metadata})"""
    if request.action == "overwrite":
        statement += """ on conflict (bucket_id, name) do update
            set owner = excluded.owner, owner_id = excluded.owner_id, metadata = excluded.metadata
            returning null"""
    return statement
