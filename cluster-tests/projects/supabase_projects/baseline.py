"""Everything that PostgreSQL contributes to a comparison. It is cached between runs."""

import json
import shutil
from dataclasses import dataclass
from pathlib import Path

import psycopg

from .dumps import write_dumps
from .exercise import Recording, record_project, recorder_digest
from .exercise.random_seed import read_loaded_rows
from .postgres import STAND_INS, PostgresTemplate
from .project import SupabaseProject, hash_files
from .table_rows import ExpectedRows, read_expected_rows

# The modules that determine a baseline's content, besides those of the recorder.
_MODULES = ("baseline.py", "dumps.py", "postgres.py", "table_rows.py")


@dataclass(frozen=True)
class ProjectBaseline:
    directory: Path

    @property
    def initial_dumps(self) -> Path:
        """The state after the migrations and the seed."""
        return self.directory / "initial"

    @property
    def populated_dumps(self) -> Path:
        """The state after the recording, with generated users and rows."""
        return self.directory / "populated"

    def load_recording(self) -> Recording:
        return Recording.load(self.directory / "recording")

    def load_populated_rows(self) -> ExpectedRows:
        return dict(json.loads((self.directory / "rows.json").read_text()))

    def load_seed_error(self) -> str:
        return (self.directory / "seed-error").read_text()


def prepare_baseline(
    project: SupabaseProject, template: PostgresTemplate, directory: Path
) -> ProjectBaseline:
    """Reuses the baseline in `directory` if its inputs have not changed."""
    inputs = [file for file in project.supabase_dir.rglob("*") if file.suffix in (".sql", ".toml")]
    inputs += [*STAND_INS.rglob("*.sql"), *(Path(__file__).with_name(name) for name in _MODULES)]
    key, key_file = f"{hash_files(inputs)} {recorder_digest()}", directory / "key"
    baseline = ProjectBaseline(directory)
    if key_file.exists() and key_file.read_text() == key:
        return baseline
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    with template.start_copy() as server:
        server.load_project(project)
        other_load = read_loaded_rows(server.make_dsn())
    with template.start_copy() as server:
        dsn = server.make_dsn()
        (directory / "seed-error").write_text(server.load_project(project) or "")
        write_dumps(server, baseline.initial_dumps)
        record_project(dsn, project.supabase_dir, other_load).save(directory / "recording")
        with psycopg.connect(dsn) as connection:
            # There is no object store from which `move` could copy the contents of files.
            connection.execute("set session_replication_role = replica")
            connection.execute("delete from storage.objects")
        write_dumps(server, baseline.populated_dumps)
        (directory / "rows.json").write_text(json.dumps(read_expected_rows(dsn)))
    key_file.write_text(key)
    return baseline
