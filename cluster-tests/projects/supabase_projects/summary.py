"""Writes the results as JSON and Markdown."""

import json
import textwrap
from collections import defaultdict
from dataclasses import asdict
from pathlib import Path

from .exercise.recording import CONSTANT_POLICIES, POLICIES
from .findings import MORE_PERMISSIVE, ProjectResult, RouteResult

EXAMPLE_CHARACTERS_MAX = 600


def write_project_result(result: ProjectResult, directory: Path) -> None:
    (directory / f"{result.name}.json").write_text(json.dumps(asdict(result), indent=1))
    lines = [f"# {result.name}", "", f"Coverage: {result.coverage.describe()}", *result.notes]
    for name, route in result.routes.items():
        lines += ["", f"## {name}: {describe_route(route)}", ""]
        for finding in sorted(route.findings, key=lambda finding: finding.is_consequence):
            suffix = " (after a skipped statement)" if finding.is_consequence else ""
            detail = finding.detail.removeprefix(finding.kind).lstrip(": ")
            lines.append(f"- {finding.kind}{suffix}: {_indent_detail(detail)}")
        lines += [f"- note: {note}" for note in route.notes]
    gaps = result.coverage.list_gaps()
    gaps += [f"unreachable policy: {name}" for name in result.coverage.unreachable_policies]
    if gaps:
        lines += ["", "## Not exercised", "", *(f"- {gap}" for gap in gaps)]
    (directory / f"{result.name}.md").write_text("\n".join(lines) + "\n")


def describe_route(route: RouteResult) -> str:
    counts: dict[str, int] = defaultdict(int)
    for finding in route.findings:
        counts["consequent" if finding.is_consequence else finding.kind] += 1
    outcome = ", ".join(f"{count} {kind}" for kind, count in counts.items()) or "same"
    return f"{outcome} ({route.requests} requests, {route.seconds} s)"


def describe_policy_coverage(results: list[ProjectResult]) -> str:
    conditional, constant = (
        [is_covered for it in results for is_covered in it.coverage.kinds.get(kind, {}).values()]
        for kind in (POLICIES, CONSTANT_POLICIES)
    )
    unreachable = sum(len(it.coverage.unreachable_policies) for it in results)
    share = f" ({100 * sum(conditional) // len(conditional)} %)" if conditional else ""
    return (
        f"On PostgreSQL, {sum(conditional)} of {len(conditional)} policies{share} both allowed and "
        f"denied a request. Counted separately: {len(constant)} constant policies "
        f"({sum(constant)} exercised) and {unreachable} unreachable ones."
    )


def format_summary(heading: str, results: list[ProjectResult], directory: Path) -> str:
    routes = list(results[0].routes)
    passed = sum(result.has_passed for result in results)
    by_route = ", ".join(
        f"{name}: {sum(not result.routes[name].findings for result in results)}" for name in routes
    )
    permissive = sum(any(r.is_more_permissive for r in it.routes.values()) for it in results)
    lines = [
        heading,
        "",
        f"**{passed} of {len(results)} projects show no difference** ({by_route}). "
        f"More permissive: {permissive}.",
        describe_policy_coverage(results),
        f"Details: {directory}/PROJECT.md",
        "",
        "## Causes",
        "",
        *_format_causes(results),
        "",
        "## Projects",
        "",
        f"| Project | {' | '.join(routes)} | Coverage |",
        "|---" * (len(routes) + 2) + "|",
    ]
    for result in results:
        cells = [result.name, *map(describe_route, result.routes.values())]
        cells.append(result.coverage.describe())
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines) + "\n"


def _format_causes(results: list[ProjectResult]) -> list[str]:
    """Lists the more permissive results first, and then the causes that affect most projects."""
    # For each cause, the routes of each project that it affects.
    groups: dict[tuple[str, str], dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
    examples: dict[tuple[str, str], str] = {}
    for result in results:
        for name, route in result.routes.items():
            for finding in route.findings:
                if not finding.is_consequence:
                    groups[finding.kind, finding.cause][result.name].add(name)
                    examples.setdefault((finding.kind, finding.cause), finding.detail)
    lines = []
    for key in sorted(groups, key=lambda key: (key[0] != MORE_PERMISSIVE, -len(groups[key]), key)):
        projects = [f"{name} ({', '.join(sorted(routes))})" for name, routes in groups[key].items()]
        lines.append(f"- **{len(projects)} × {key[0]}: {key[1]}**\n  In: {', '.join(projects)}")
        lines.append(f"  Example: {_indent_detail(examples[key][:EXAMPLE_CHARACTERS_MAX])}")
    return lines


def _indent_detail(detail: str) -> str:
    return textwrap.indent(detail, "    ").strip()
