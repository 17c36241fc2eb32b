"""Temporary PostgreSQL servers with stand-ins for Supabase's roles, schemas and extensions.

Each project gets its own server, because migrations create roles and name the database `postgres`.
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import psycopg
from psycopg.conninfo import make_conninfo

from .project import SupabaseProject, read_sql
from .statements import split_statements

STAND_INS = Path(__file__).parent / "stand_ins"
SUPERUSER = "supabase_admin"

# The extensions that are replaced by a stand-in, with the schema that each one requires. Those
# without a file in stand_ins/extensions are empty: projects commonly create but do not call them.
_STAND_IN_EXTENSIONS = {
    "http": None,
    "hypopg": None,
    "index_advisor": None,
    "pg_cron": None,
    "pg_graphql": "graphql",
    "pg_hashids": None,
    "pg_jsonschema": None,
    "pg_net": None,
    "pg_stat_monitor": None,
    "pg_tle": "pgtle",
    "pgaudit": None,
    "pgjwt": None,
    "pgmq": "pgmq",
    "pgroonga": None,
    "pgsodium": "pgsodium",
    "pgtap": None,
    "plpgsql_check": None,
    "supabase_vault": "vault",
    "timescaledb": None,
    "wrappers": None,
}
# The versions that migrations name, the default first. All get the same stand-in.
_STAND_IN_VERSIONS = {"pgmq": ("1.5.1", "1.4.4"), "supabase_vault": ("0.3.1",)}

_INITDB_OPTIONS = """
--auth=trust --no-sync --wal-segsize=1
--encoding=UTF8 --locale=C.UTF-8 --locale-provider=icu --icu-locale=en-US
"""
_SETTINGS = """
listen_addresses = ''
fsync = off
full_page_writes = off
synchronous_commit = off
autovacuum = off
jit = off
timezone = 'UTC'
max_locks_per_transaction = 512
log_min_messages = fatal
"""


class MigrationError(Exception):
    """PostgreSQL refused a file of the project."""


@dataclass(frozen=True)
class PostgresServer:
    bin_dir: Path
    socket_dir: Path

    def make_dsn(self, user: str = SUPERUSER) -> str:
        return make_conninfo(host=str(self.socket_dir), port=5432, user=user, dbname="postgres")

    def load_project(self, project: SupabaseProject) -> str | None:
        """Applies the migrations and the seed. Returns the seed's error, if it was rolled back."""
        for migration in project.list_migrations():
            self.apply_file(migration)
        if project.seed.exists():
            try:
                self.apply_file(project.seed)
            except MigrationError as error:
                return str(error)
        return None

    def apply_file(self, path: Path, user: str = "postgres") -> None:
        """Runs a file in one transaction, unless it has a statement that cannot run in one."""
        try:
            script = read_sql(path)
            with psycopg.connect(self.make_dsn(user), autocommit=True) as connection:
                try:
                    connection.execute(script.encode())
                except psycopg.errors.ActiveSqlTransaction:
                    connection.execute("rollback")
                    for statement in split_statements(script):
                        connection.execute(statement.text.encode())
        except (psycopg.Error, UnicodeDecodeError) as error:
            raise MigrationError(f"{path.name}: {str(error).splitlines()[0]}") from error


@dataclass(frozen=True)
class PostgresTemplate:
    """A stopped data directory that has the stand-ins."""

    bin_dir: Path
    directory: Path

    @contextmanager
    def start_copy(self) -> Iterator[PostgresServer]:
        with _create_server_directory() as directory:
            _run_unprivileged(["cp", "-R", self.directory / "data", directory])
            with _run_server(self.bin_dir, directory) as server:
                yield server


@contextmanager
def create_template(bin_dir: Path) -> Iterator[PostgresTemplate]:
    with _create_server_directory() as directory:
        data = directory / "data"
        _run_unprivileged(
            [bin_dir / "initdb", "-D", data, "-U", SUPERUSER, *_INITDB_OPTIONS.split()]
        )
        write_extensions(directory / "extension")
        with (data / "postgresql.conf").open("a") as settings:
            settings.write(f"{_SETTINGS}extension_control_path = '$system:{directory}'\n")
        with _run_server(bin_dir, directory) as server:
            for name in ("roles", "platform", "auth", "storage"):
                server.apply_file(STAND_INS / f"{name}.sql", SUPERUSER)
            with psycopg.connect(server.make_dsn(), autocommit=True) as connection:
                connection.execute("alter database postgres owner to postgres")
        yield PostgresTemplate(bin_dir, directory)


def write_extensions(directory: Path) -> None:
    directory.mkdir(exist_ok=True)
    for name, schema in _STAND_IN_EXTENSIONS.items():
        versions = _STAND_IN_VERSIONS.get(name, ("1",))
        control = f"default_version = '{versions[0]}'\n"
        control += f"schema = {schema}\n" if schema else ""
        (directory / f"{name}.control").write_text(control)
        source = STAND_INS / "extensions" / f"{name}.sql"
        script = source.read_text() if source.exists() else ""
        for version in versions:
            (directory / f"{name}--{version}.sql").write_text(script)


@contextmanager
def _create_server_directory() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="projects-postgres-") as directory:
        if user := _find_unprivileged_user():
            shutil.chown(directory, user)
        yield Path(directory)


@contextmanager
def _run_server(bin_dir: Path, directory: Path) -> Iterator[PostgresServer]:
    control: list[str | Path] = [bin_dir / "pg_ctl", "-D", directory / "data", "--wait"]
    _run_unprivileged([*control, "-l", directory / "log", "-o", f"-k {directory}", "start"])
    try:
        yield PostgresServer(bin_dir, directory)
    finally:
        _run_unprivileged([*control, "--mode=fast", "stop"])


def _find_unprivileged_user() -> str | None:
    """PostgreSQL refuses to run as root."""
    return "nobody" if os.geteuid() == 0 else None


def _run_unprivileged(command: list[str | Path]) -> None:
    user = _find_unprivileged_user()
    subprocess.run(command, check=True, user=user, cwd="/", stdout=subprocess.DEVNULL)
