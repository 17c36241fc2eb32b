"""Loads a project's dumps with `aerodb move`."""

import tomllib
from pathlib import Path
from typing import Any

from .dumps import list_dumps
from .findings import NEEDS_WORK, REFUSED, RouteFinding, generalize_message
from .node import AeroNode
from .project import SupabaseProject

_PLATFORM_SCHEMAS = {"public", "storage", "graphql_public"}


def move_project(node: AeroNode, project: SupabaseProject, dumps: Path) -> list[RouteFinding]:
    """Returns the command's failure, and each item of its verdict."""
    exposed = [f"--expose-schema={schema}" for schema in list_exposed_schemas(project)]
    # By default, serial IDs skip ahead to leave room for a later run, which an app would notice.
    # Older binaries lack the option.
    ids = ["--continue-ids"] if "--continue-ids" in node.run_cli("move", "--help").stdout else []
    result = node.run_cli("move", "--yes", *ids, *exposed, *list_dumps(dumps))
    output = result.parse_output() if result.stdout.strip() else {}
    findings = []
    if output.get("result"):
        reasons = _collect_reasons(output)
        for subject in output["report"]["verdict"]["needs_work"]:
            for reason in reasons.get(subject, [subject]):
                detail = f"{subject}: {reason}"
                findings.append(RouteFinding(NEEDS_WORK, generalize_message(reason), detail))
    if not findings and (result.exit_code != 0 or not output.get("result")):
        message = str(result.parse_error()["error"])
        findings.append(RouteFinding(REFUSED, generalize_message(message), message))
    return findings


def list_exposed_schemas(project: SupabaseProject) -> list[str]:
    """The project's own schemas that config.toml exposes through the REST API."""
    path = project.supabase_dir / "config.toml"
    try:
        config = tomllib.loads(path.read_text("utf-8-sig"))
    except (FileNotFoundError, tomllib.TOMLDecodeError):
        return []
    return [it for it in config.get("api", {}).get("schemas", []) if it not in _PLATFORM_SCHEMAS]


def _collect_reasons(output: dict[str, Any]) -> dict[str, list[str]]:
    """The explanations of the report, by the subjects that the verdict uses."""
    plan = output["report"]["plan"]
    pairs = [(note["subject"], note["text"]) for note in plan["notes"]]
    for collection in plan["collections"]:
        name = collection["name"]
        pairs += [(f"{name}, {note['subject']}", note["text"]) for note in collection["notes"]]
    pairs += [(row["place"], row["why"]) for row in output["result"]["refused"]]
    reasons: dict[str, list[str]] = {}
    for subject, text in dict.fromkeys(pairs):
        reasons.setdefault(subject, []).append(text)
    return reasons
