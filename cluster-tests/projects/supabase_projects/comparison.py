"""Compares one project on each route."""

import re
import time
import traceback
from dataclasses import dataclass, replace
from pathlib import Path

from .baseline import ProjectBaseline, prepare_baseline
from .dump_route import compare_round_trip
from .exercise import replay_recording
from .findings import NOT_COMPARED, REFUSED, ProjectResult, RouteFinding, RouteResult
from .migration_route import advance_key_sequences, apply_migrations, apply_skipping_failures
from .move_route import move_project
from .node import AeroNode, start_node
from .postgres import PostgresTemplate
from .project import SupabaseProject
from .table_rows import compare_rows

ROUTES = ("up", "move", "dump")


@dataclass(frozen=True)
class ComparisonSettings:
    binary: Path
    template: PostgresTemplate
    cache: Path
    routes: tuple[str, ...]


def compare_project(settings: ComparisonSettings, project: SupabaseProject) -> ProjectResult:
    """Reports any exception as a finding, so that the project fails and the run continues."""
    result = ProjectResult(project.name, routes={name: RouteResult() for name in settings.routes})
    try:
        baseline = prepare_baseline(project, settings.template, settings.cache / project.name)
        result.coverage = baseline.load_recording().coverage
    except Exception as error:
        for route in result.routes.values():
            route.findings.append(_report_exception(error))
        return result
    if seed_error := baseline.load_seed_error():
        result.notes.append(f"PostgreSQL refuses the seed, so it is left out: {seed_error}")
    for name, route in result.routes.items():
        started = time.monotonic()
        try:
            if name == "dump":
                compare_round_trip(settings.binary, settings.template, project, route)
            else:
                compare_route = _compare_migration_up if name == "up" else _compare_move
                compare_route(settings.binary, project, baseline, route)
        except Exception as error:
            route.findings.append(_report_exception(error))
        route.seconds = round(time.monotonic() - started, 1)
    return result


def _compare_migration_up(
    binary: Path, project: SupabaseProject, baseline: ProjectBaseline, route: RouteResult
) -> None:
    has_seed = project.seed.exists() and not baseline.load_seed_error()
    with start_node(binary) as node:
        failure = apply_migrations(node, project, has_seed)
        if failure is None:
            advance_key_sequences(node)
            _replay_requests(node, baseline, route, is_incomplete=False)
            return
    route.findings.append(failure)
    with start_node(binary) as node:
        refused = apply_skipping_failures(node, project, has_seed)
        # The first failure normally recurs, now with its location.
        if any(finding.cause == failure.cause for finding in refused):
            route.findings.clear()
        route.findings += refused
        if all(finding.kind == REFUSED for finding in refused):
            _replay_requests(node, baseline, route, is_incomplete=bool(refused))


def _compare_move(
    binary: Path, project: SupabaseProject, baseline: ProjectBaseline, route: RouteResult
) -> None:
    with start_node(binary) as node:
        route.findings += move_project(node, project, baseline.initial_dumps)
        if any(finding.kind == REFUSED for finding in route.findings):
            return
        # `move` must fail closed, so a more permissive result counts even if something is missing.
        _replay_requests(node, baseline, route, is_incomplete=False)
    with start_node(binary) as node:
        findings = move_project(node, project, baseline.populated_dumps)
        known = {finding.cause for finding in route.findings}
        route.findings += [
            replace(finding, detail=f"with generated rows: {finding.detail}")
            for finding in findings + compare_rows(node, baseline.load_populated_rows())
            if finding.cause not in known
        ]


def _replay_requests(
    node: AeroNode, baseline: ProjectBaseline, route: RouteResult, is_incomplete: bool
) -> None:
    report = replay_recording(baseline.load_recording(), node.url, node.service_key)
    route.requests = report.compared
    route.notes += report.notes
    if report.skipped:
        route.notes.append(f"{report.skipped} requests depend on a table that had diverged")
    for difference in report.differences:
        action = difference.request.split()[0]
        expected, actual = map(_summarize_outcome, (difference.expected, difference.actual))
        cause = f"{action}: {expected} on PostgreSQL, {actual} on AeroDB"
        route.findings.append(RouteFinding(difference.kind, cause, str(difference), is_incomplete))


def _summarize_outcome(outcome: str) -> str:
    code = re.match(r"order|(PGRST)?[0-9A-Z]{3,5}\b", outcome)
    return code[0] if code else "success"


def _report_exception(error: Exception) -> RouteFinding:
    return RouteFinding(NOT_COMPARED, type(error).__name__, traceback.format_exc())
