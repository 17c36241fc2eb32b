"""Runs all requests for one project on PostgreSQL, from the least to the most destructive."""

import tomllib
from pathlib import Path

import psycopg

from .calls import call_function, is_destructive
from .catalog import quote_qualified, read_catalog
from .files import exercise_buckets
from .oracle import PostgresOracle
from .policy_search import PolicySearch
from .random_seed import LoadedRows, find_random_strings, find_random_tables, read_project_tables
from .recording import LOAD_STEP, Recording
from .rows import RowBuilder
from .tables import TableScenario
from .users import change_user, delete_users, sign_up_users


def record_project(
    dsn: str, supabase_dir: Path, other_load: LoadedRows | None = None, keeps_rows: bool = False
) -> Recording:
    """Exercises the project that is loaded in the database `dsn`, and changes its rows.

    `other_load` has the rows of another load of the project, which reveal random seed data.
    With `keeps_rows`, it stops before the requests that delete rows and users.
    """
    schemas = _read_exposed_schemas(supabase_dir)
    sources = "\n".join(
        p.read_text(errors="replace") for p in supabase_dir.rglob("*.sql") if p.is_file()
    )
    with psycopg.connect(dsn, autocommit=True, prepare_threshold=None) as connection:
        connection.execute("set search_path = public, extensions")
        catalog = read_catalog(connection)
        loaded = read_project_tables(connection, catalog)
        emptied = find_random_tables(catalog, loaded, other_load or loaded)
        for name in emptied:
            connection.execute(f"delete from {quote_qualified(name)}")
        oracle = PostgresOracle(connection, catalog, sources)
        oracle.recording.emptied_tables = emptied
        strings = find_random_strings(loaded, other_load or loaded)
        oracle.recording.fresh_values.update(dict.fromkeys(strings, LOAD_STEP))
        builder = RowBuilder(oracle)
        exposed = [t for t in catalog.tables.values() if t.name.split(".")[0] in schemas]
        tables = TableScenario(builder, exposed)
        search = PolicySearch(builder, exposed)
        functions = [
            f for f in catalog.functions if f.is_callable and f.name.split(".")[0] in schemas
        ]

        sign_up_users(builder)
        tables.seed_tables()
        tables.read_tables(is_thorough=True)
        exercise_buckets(builder)
        search.cover_policies("r*aw")
        for function in sorted(functions, key=lambda function: function.is_volatile):
            if not is_destructive(function):
                call_function(builder, function)
        tables.insert_rows()
        tables.update_rows()
        change_user(builder)
        tables.read_tables(is_thorough=False)
        search.cover_policies("r*aw")
        if not keeps_rows:
            search.cover_policies("d")
            for function in filter(is_destructive, functions):
                call_function(builder, function)
            tables.delete_rows()
            tables.escalate_privileges()
            delete_users(builder)

    recording = oracle.recording
    recording.coverage = oracle.coverage.summarize(oracle.policies, schemas)
    for table in exposed:
        recording.primary_keys[table.name] = table.primary_key
        writable = [c.name for c in table.columns.values() if not (c.is_generated or c.sequence)]
        recording.writable_columns[table.name] = writable
    return recording


def _read_exposed_schemas(supabase_dir: Path) -> list[str]:
    try:
        config = tomllib.loads((supabase_dir / "config.toml").read_text(errors="replace"))
    except (FileNotFoundError, tomllib.TOMLDecodeError):
        config = {}
    return list(config.get("api", {}).get("schemas", ["public"]))
