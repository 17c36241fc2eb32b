"""The dumps of docs/guides/migration.md.

`supabase db dump` needs Docker, so this module runs `pg_dump` with the same options and applies
the same edits to its output.
"""

import re
import subprocess
from pathlib import Path

import psycopg

from .postgres import PostgresServer

_SCHEMAS_WITHOUT_DATA = (
    "information_schema|pg_*|extensions|graphql|graphql_public|pgsodium|realtime"
    "|supabase_migrations|tiger|tiger_data|topology|vault"
)
_PLATFORM_SCHEMAS = f"{_SCHEMAS_WITHOUT_DATA}|auth|cron|net|pgmq|pgtle|storage|supabase_functions"

_REQUIRED_DUMPS = ("schema.sql", "services.sql", "data.sql")
_JOBS_DUMP = "jobs.sql"

_OMITTED_LINES = (
    r"--",
    r"\\(un)?restrict ",
    r"SET transaction_timeout",
    r"COMMENT ON EXTENSION ",
    r'CREATE PUBLICATION "supabase_realtime',
    r'ALTER DEFAULT PRIVILEGES FOR ROLE "supabase_admin"',
    r"(CREATE|ALTER) EVENT TRIGGER | {9}WHEN TAG IN | {3}EXECUTE FUNCTION ",
)


def write_dumps(server: PostgresServer, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    schema = _run_pg_dump(server, "--schema-only", f"--exclude-schema={_PLATFORM_SCHEMAS}")
    platform_grants = rf'(GRANT|REVOKE) .+ ON .+ "({_PLATFORM_SCHEMAS})"'
    services = _run_pg_dump(server, "--schema-only", "--schema=auth|storage")
    data = _run_pg_dump(
        server, "--data-only", "--schema=*", f"--exclude-schema={_SCHEMAS_WITHOUT_DATA}"
    )
    data = re.sub(r"(?m)^\\(un)?restrict ", r"-- \g<0>", data)
    contents = (
        _edit_schema(schema, platform_grants),
        _edit_schema(services),
        f"SET session_replication_role = replica;\n\n{data}",
    )
    for name, content in zip(_REQUIRED_DUMPS, contents, strict=True):
        (directory / name).write_bytes(f"{content}RESET ALL;\n".encode())
    if _has_pg_cron(server):
        jobs = _run_pg_dump(server, "--data-only", "--table=cron.job")
        (directory / _JOBS_DUMP).write_bytes(jobs.encode())


def list_dumps(directory: Path) -> list[Path]:
    paths = [directory / name for name in _REQUIRED_DUMPS]
    jobs = directory / _JOBS_DUMP
    return [*paths, jobs] if jobs.exists() else paths


def _has_pg_cron(server: PostgresServer) -> bool:
    with psycopg.connect(server.make_dsn()) as connection:
        return connection.execute("select from pg_extension where extname = 'pg_cron'").rowcount > 0


def _run_pg_dump(server: PostgresServer, *options: str) -> str:
    command = [str(server.bin_dir / "pg_dump"), "--quote-all-identifiers", "--role=postgres"]
    done = subprocess.run([*command, *options, server.make_dsn()], check=True, capture_output=True)
    return done.stdout.decode()


def _edit_schema(dump: str, *also_omitted: str) -> str:
    omitted = "|".join(_OMITTED_LINES + also_omitted)
    dump = re.sub(rf"(?m)^(?:{omitted}).*\n", "", dump)
    dump = re.sub(r'(?m)^CREATE (SCHEMA|TABLE|SEQUENCE) "', r'CREATE \1 IF NOT EXISTS "', dump)
    return re.sub(r'(?m)^CREATE (VIEW|FUNCTION|TRIGGER) "', r'CREATE OR REPLACE \1 "', dump)
