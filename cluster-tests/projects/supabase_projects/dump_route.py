"""Takes a populated project from PostgreSQL to AeroDB and back, and compares the two servers."""

import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import psycopg

from .dumps import write_dumps
from .exercise import record_project
from .exercise.decisions import AccessDecision, list_access_requests, read_decisions
from .findings import (
    DIFFERENT_ROWS,
    MORE_PERMISSIVE,
    REFUSED,
    RouteFinding,
    RouteResult,
    generalize_message,
)
from .move_route import move_project
from .node import start_node
from .postgres import PostgresServer, PostgresTemplate
from .project import SupabaseProject
from .table_rows import compare_servers

DIFFERENT_DECISION = "different decision"
_PASSWORD_HASH = "extensions.crypt(id::text, extensions.gen_salt('bf', 4))"


def compare_round_trip(
    binary: Path, template: PostgresTemplate, project: SupabaseProject, route: RouteResult
) -> None:
    with (
        template.start_copy() as original,
        template.start_copy() as restored,
        tempfile.TemporaryDirectory(prefix="projects-dump-") as name,
    ):
        directory = Path(name)
        original.load_project(project)
        recording = record_project(original.make_dsn(), project.supabase_dir, keeps_rows=True)
        _prepare_services(original)
        write_dumps(original, directory / "source")
        with start_node(binary) as node:
            moved = move_project(node, project, directory / "source")
            route.findings += [finding for finding in moved if finding.kind == REFUSED]
            if route.findings:
                return
            dumped = node.run_cli("db", "dump", "--file", directory / "dump.sql")
        if dumped.exit_code != 0:
            message = str(dumped.parse_error()["error"])
            route.findings.append(RouteFinding(REFUSED, generalize_message(message), message))
            return
        route.notes += [f"move: {finding.detail}" for finding in moved]
        route.notes += [f"omitted: {omission}" for omission in dumped.parse_output()["omitted"]]
        _load_dump(restored, directory / "dump.sql", route)
        if route.findings:
            return
        findings = compare_servers(original.make_dsn(), restored.make_dsn())
        requests = list_access_requests(recording)
        expected, actual = (read_decisions(it.make_dsn(), requests) for it in (original, restored))
        route.requests = len(requests)
        findings += _compare_decisions(expected, actual)
        # What `move` has reported as lost cannot be in the dump.
        route.findings += [replace(finding, is_consequence=bool(moved)) for finding in findings]


def _prepare_services(server: PostgresServer) -> None:
    with psycopg.connect(server.make_dsn()) as connection:
        connection.execute("set session_replication_role = replica")
        # There is no object store from which `move` could copy the contents of files.
        connection.execute("delete from storage.objects")
        connection.execute(f"update auth.users set encrypted_password = {_PASSWORD_HASH}")


def _load_dump(server: PostgresServer, dump: Path, route: RouteResult) -> None:
    command = [str(server.bin_dir / "psql"), "-Xq", f"--file={dump}", server.make_dsn("postgres")]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    messages = [line.split(": ", 1)[-1] for line in done.stderr.splitlines()]
    route.notes += [message for message in messages if message.startswith("WARNING")]
    if done.returncode != 0:
        error = next((it for it in messages if it.startswith("ERROR")), done.stderr)
        route.findings.append(RouteFinding(REFUSED, generalize_message(error), done.stderr[-1000:]))


def _compare_decisions(
    expected: list[AccessDecision], actual: list[AccessDecision]
) -> Iterator[RouteFinding]:
    reported = set()
    for before, after in zip(expected, actual, strict=True):
        request = before.request
        signature = (request.action, request.target, before.code, after.code)
        if (before.code, before.effect) == (after.code, after.effect) or signature in reported:
            continue
        reported.add(signature)
        kind = DIFFERENT_ROWS if before.code == after.code else DIFFERENT_DECISION
        if after.row_count > before.row_count or (before.code and not after.code):
            kind = MORE_PERMISSIVE
        cause = f"{request.action}: {before.code or 'success'}, then {after.code or 'success'}"
        detail = f"{request.caller}: {request.action} {request.target}\n{before}\n{after}"
        yield RouteFinding(kind, cause, detail)
