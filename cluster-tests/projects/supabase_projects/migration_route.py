"""Loads a project with `aerodb migration up`."""

import re
import time
from pathlib import Path

from .findings import NOT_COMPARED, REFUSED, RouteFinding, generalize_message
from .move_route import list_exposed_schemas
from .node import AeroNode, CommandResult, NodeError
from .project import SupabaseProject, read_sql
from .statements import SqlStatement, split_statements

DIAGNOSIS_SECONDS_MAX = 90
EXCERPT_CHARACTERS_MAX = 200

# The SQLSTATEs for undefined and duplicate objects, which skipping a statement causes later on.
_DEPENDENT_STATES = {"42P01", "42703", "42704", "42883", "42P07", "42710", "42701", "42723"}
_FOREIGN_KEY_VIOLATION = "23503"

_ADVANCE_KEYS = """do $$ declare part record; begin
  for part in select c.*, row_number() over () as number
    from information_schema.table_constraints
    join information_schema.key_column_usage using (table_schema, table_name, constraint_name)
    join information_schema.columns c using (table_schema, table_name, column_name)
    where constraint_type = 'PRIMARY KEY' and udt_name in ('int4', 'int8')
      and (is_identity = 'YES' or column_default like 'nextval%')
  loop
    perform setval(coalesce(substring(part.column_default from $q$'(.*)'$q$),
      pg_get_serial_sequence(format('%I.%I', part.table_schema, part.table_name), part.column_name)
    ), 5000000 + part.number * 10000);
  end loop;
end $$"""


def advance_key_sequences(node: AeroNode) -> None:
    """Makes generated keys large, as on PostgreSQL, so that no invented number is one of them."""
    result = node.run_cli("sql", "--batched", "--file", "-", stdin=_ADVANCE_KEYS)
    if result.exit_code != 0:
        raise NodeError(f"cannot advance the sequences: {_describe_error(result)}")


def apply_migrations(
    node: AeroNode, project: SupabaseProject, has_seed: bool
) -> RouteFinding | None:
    """Runs the command as a user would, and returns its failure."""
    directory = project.supabase_dir / "migrations"
    seed = ["--include-seed"] if has_seed else []
    result = node.run_cli("migration", "up", "--dir", directory, *seed)
    if result.exit_code != 0:
        message = _describe_error(result)
        return RouteFinding(REFUSED, generalize_message(message), f"migration up: {message}")
    applied = [row for row in result.parse_output()["applied"] if not row.startswith("seed-")]
    if len(applied) != len(project.list_migrations()):
        detail = f"applied {len(applied)} of {len(project.list_migrations())} files"
        return RouteFinding(REFUSED, "migration files are skipped", detail)
    return None


def apply_skipping_failures(
    node: AeroNode, project: SupabaseProject, has_seed: bool
) -> list[RouteFinding]:
    """Applies all that an empty node accepts, to find every refused statement in one run."""
    # `migration up` would turn this on.
    node.run_cli("sql", "alter database postgres set aerodb.supabase_default_grants = on")
    diagnosis = _MigrationDiagnosis(node)
    try:
        for file in project.list_migrations() + ([project.seed] if has_seed else []):
            diagnosis.apply_statements(file, split_statements(read_sql(file)))
    except TimeoutError as error:
        diagnosis.findings.append(RouteFinding(NOT_COMPARED, "out of time", str(error), True))
    # `migration up` would take them from config.toml.
    if schemas := list_exposed_schemas(project):
        setting = f"pgrst.db_schemas = 'public, {', '.join(schemas)}'"
        node.run_cli("sql", "--file", "-", stdin=f"alter role authenticator set {setting}")
    return diagnosis.findings


class _MigrationDiagnosis:
    def __init__(self, node: AeroNode) -> None:
        self.node = node
        self.findings: list[RouteFinding] = []
        self.skipped_words: set[str] = set()
        self.deadline = time.monotonic() + DIAGNOSIS_SECONDS_MAX

    def apply_statements(self, file: Path, statements: list[SqlStatement]) -> None:
        while statements:
            if time.monotonic() > self.deadline:
                raise TimeoutError(f"stopped looking for refused statements in {file.name}")
            script = "".join(f"{statement.text};\n" for statement in statements)
            result = self.node.run_cli("sql", "--batched", "--file", "-", stdin=script)
            if result.exit_code == 0:
                return
            # This fails harmlessly if the script was refused before it changed anything.
            self.node.run_cli("migration", "revert", "--yes")
            index = _locate_failure(statements, result)
            if index is None:
                half = len(statements) // 2
                self.apply_statements(file, statements[:half])
                statements = statements[half:]
            else:
                self.record_failure(file, statements[index], result)
                statements = statements[:index] + statements[index + 1 :]

    def record_failure(self, file: Path, statement: SqlStatement, result: CommandResult) -> None:
        message = _describe_error(result)
        names = re.findall(r'(\w+)(?:["(]| does not exist)', message.lower())
        if message.startswith(_FOREIGN_KEY_VIOLATION):
            is_consequence = "insert" in self.skipped_words
        else:
            names_skipped_object = not self.skipped_words.isdisjoint(names)
            is_consequence = message[:5] in _DEPENDENT_STATES and names_skipped_object
        self.skipped_words.update(re.findall(r"\w+", statement.text.lower()))
        excerpt = " ".join(statement.text.split())[:EXCERPT_CHARACTERS_MAX]
        detail = f"{file.name}:{statement.line}: {message}\n{excerpt}"
        self.findings.append(
            RouteFinding(REFUSED, generalize_message(message), detail, is_consequence)
        )


def _locate_failure(statements: list[SqlStatement], result: CommandResult) -> int | None:
    """The index of the statement at the error's line."""
    if len(statements) == 1:
        return 0
    line = (result.parse_error().get("problem", {}).get("sql") or {}).get("line")
    last_line = 0
    for index, statement in enumerate(statements):
        last_line += statement.text.count("\n") + 1
        if line and line <= last_line:
            return index
    return None


def _describe_error(result: CommandResult) -> str:
    error = result.parse_error()
    problem = error.get("problem", {})
    if sql := problem.get("sql"):
        return f"{sql['sqlstate']} {sql['message']}"
    message = str(problem.get("detail") or error.get("error"))
    # A step that fails while running reports its SQLSTATE only in the message.
    if reason := re.search(r"why: (.*?)(?:; /\d+: .*)? \(SQLSTATE (\w+)\)", message, re.DOTALL):
        return f"{reason[2]} {reason[1]}"
    return message
