"""Uploads, reads, lists and deletes files with paths that satisfy and violate the policies."""

import re
from dataclasses import dataclass

from .catalog import OBJECTS_TABLE, find_words, strip_schema
from .oracle import PostgresOracle
from .requests import USER_IDS, ApiRequest
from .rows import RowBuilder
from .users import list_callers
from .values import find_literals

FOLDERS_MAX = 4


@dataclass(frozen=True)
class BucketInfo:
    name: str
    is_public: bool
    media_type: str


def read_buckets(oracle: PostgresOracle) -> list[BucketInfo]:
    rows = oracle.connection.execute(
        """select id, coalesce(public, false),
                  replace(coalesce(allowed_mime_types[1], 'image/png'), '*', 'png')
           from storage.buckets order by 1"""
    )
    return [BucketInfo(*row) for row in rows]


def build_file_request(caller: str, action: str, bucket: BucketInfo, name: str) -> ApiRequest:
    body = {"name": name, "type": bucket.media_type, "is_public": bucket.is_public}
    return ApiRequest(caller, action, bucket.name, body)


def exercise_buckets(builder: RowBuilder) -> None:
    oracle = builder.oracle
    sources = [p.source for p in oracle.catalog.policies if p.table == OBJECTS_TABLE]
    buckets = {bucket.name for bucket in read_buckets(oracle)}
    # Projects often create their buckets in the dashboard, and only the policies in a migration.
    for name in dict.fromkeys(re.findall(r"bucket_id = '([\w.-]+)'", " ".join(sources))):
        if name not in buckets:
            oracle.record(ApiRequest("service", "create_bucket", name))
    for bucket in read_buckets(oracle):
        policies = " ".join(s for s in sources if f"'{bucket.name}'" in s or "bucket_id" not in s)
        _exercise_bucket(builder, bucket, policies)


def _exercise_bucket(builder: RowBuilder, bucket: BucketInfo, policies: str) -> None:
    def send(caller: str, action: str, name: str) -> bool:
        return not builder.oracle.record(build_file_request(caller, action, bucket, name)).code

    callers = list_callers(builder)
    owner_folders = _list_folders(builder, bucket, policies, "owner")
    stored = []
    for folder in owner_folders:
        name = f"{folder}stored.png"
        if ("owner" in callers and send("owner", "upload", name)) or send(
            "service", "upload", name
        ):
            stored.append(name)
    for caller in callers:
        own = _list_folders(builder, bucket, policies, "newcomer" if caller == "anon" else caller)
        for folder in dict.fromkeys([*own, owner_folders[0]]):
            send(caller, "upload", f"{folder}{caller}.png")
        for folder in dict.fromkeys(["", *owner_folders]):
            send(caller, "list", folder)
        for name in stored:
            send(caller, "download", name)
    for action in ("overwrite", "remove"):
        for caller in callers:
            existing = {row["name"] for row in builder.oracle.rows[OBJECTS_TABLE]}
            for name in [*stored, f"{owner_folders[0]}{caller}.png"]:
                if name in existing:
                    send(caller, action, name)


def _list_folders(builder: RowBuilder, bucket: BucketInfo, policies: str, user: str) -> list[str]:
    """Returns folders named after the user, the rows and the literals that the policies mention."""
    user_id = USER_IDS[user]
    words = find_words(policies)
    for function in builder.oracle.catalog.functions:
        if strip_schema(function.name) in words:
            words |= find_words(function.source)
    literals = [t for t in find_literals(policies) if t != bucket.name and re.fullmatch(r"\w+", t)]
    folders = [f"{user_id}/"]
    folders += [f"{text}/{user_id}/" for text in literals if f"] = '{text}'" in policies][:2]
    for table in builder.oracle.catalog.tables.values():
        if strip_schema(table.name) in words and not table.is_view:
            row = builder.pick_row(table.name, user, 0) or {}
            names = [key.columns[0] for key in table.foreign_keys] + table.primary_key
            values = [row.get(name) for name in names if name.lower() in words]
            folders += [f"{value}/{user_id}/" for value in values if value and value != user_id]
    return [*list(dict.fromkeys(folders))[:FOLDERS_MAX], ""]
