"""The callers, requests and outcomes that both databases have in common."""

import json
from dataclasses import dataclass, field
from typing import Any

from .catalog import OBJECTS_TABLE, USERS_TABLE, ForeignKey, quote_qualified

JsonRow = dict[str, Any]

USER_IDS = {
    "admin": "1d1d1d1d-0000-4000-8000-00000000000a",
    "owner": "2d2d2d2d-0000-4000-8000-00000000000b",
    "newcomer": "3d3d3d3d-0000-4000-8000-00000000000c",
}

AUTH_ACTIONS = ("sign_up", "confirm", "sign_in", "update_user", "delete_user")
FILE_ACTIONS = ("upload", "overwrite", "download", "list", "remove")
TABLE_WRITES = ("insert", "upsert", "update", "delete")
READ_ACTIONS = ("select", "download", "list")
TABLE_METHODS = {"select": "GET", "update": "PATCH", "delete": "DELETE"}

FILE_CONTENT = b"content"
# The tables of the platform are compared only in the columns that a project can influence.
# AeroDB's operators, who have the role `admin`, are not users of the project.
PLATFORM_QUERIES = {
    USERS_TABLE: """select id, email, coalesce(raw_user_meta_data, '{}') as raw_user_meta_data,
        coalesce(raw_app_meta_data, '{}') - 'provider' - 'providers' as raw_app_meta_data
        from auth.users where role is distinct from 'admin'""",
    OBJECTS_TABLE: "select bucket_id, name, owner_id from storage.objects",
}


@dataclass
class ApiRequest:
    """One request of an application.

    `caller` is `anon`, `service` or a key of `USER_IDS`. `target` is a table, a function, a bucket
    or, for `AUTH_ACTIONS`, a key of `USER_IDS`.
    """

    caller: str
    action: str
    target: str
    body: JsonRow = field(default_factory=dict)
    # Equality conditions.
    filters: JsonRow = field(default_factory=dict)
    # The selected columns, or the conflict target of an upsert.
    columns: list[str] = field(default_factory=list)
    # A column that sorts the result in descending order.
    order: str | None = None
    embed: ForeignKey | None = None
    embeds_children: bool = False
    returns_rows: bool = False

    @property
    def subject(self) -> str:
        """The table or function that the request addresses."""
        if self.action in AUTH_ACTIONS:
            return USERS_TABLE
        if self.action in FILE_ACTIONS or self.action == "create_bucket":
            return OBJECTS_TABLE
        return self.target


@dataclass
class RequestOutcome:
    """A response body, or an error with its SQLSTATE or PostgREST code."""

    body: Any = None
    code: str | None = None
    message: str = ""
    # Whether a `RAISE` statement produced the error. Only PostgreSQL reports this.
    is_raised: bool = False
    # The constraint or column that PostgreSQL's error names, and its table.
    culprit: str = ""
    table: str = ""
    # The functions that were running when PostgreSQL's error occurred.
    context: str = ""

    def __str__(self) -> str:
        return f"{self.code} {self.message}" if self.code else f"ok {encode_json(self.body)}"


def find_role(caller: str) -> str:
    return {"anon": "anon", "service": "service_role"}.get(caller, "authenticated")


def encode_json(value: Any) -> str:
    return json.dumps(value, sort_keys=True, ensure_ascii=False, separators=(",", ":"))


def build_inspection(tables: list[str]) -> str:
    """Returns a query with one row for each table: its position and its rows as a JSON array."""
    queries = (PLATFORM_QUERIES.get(t, f"select * from {quote_qualified(t)}") for t in tables)
    return " union all ".join(
        f"select {position} as n, (select json_agg(inspected) from ({query}) inspected) as r"
        for position, query in enumerate(queries)
    )
