"""The result of comparing one project."""

import re
from dataclasses import dataclass, field

from .exercise.recording import ProjectCoverage

MORE_PERMISSIVE = "MORE PERMISSIVE"
REFUSED = "refused"
NEEDS_WORK = "needs work"
DIFFERENT_ROWS = "different rows"
NOT_COMPARED = "not compared"

CAUSE_CHARACTERS_MAX = 150


@dataclass(frozen=True)
class RouteFinding:
    """One way in which AeroDB differs from PostgreSQL."""

    kind: str
    # Has no project-specific names, so that findings can be grouped across projects.
    cause: str
    detail: str
    # Whether it may result from a statement that was skipped earlier.
    is_consequence: bool = False


@dataclass
class RouteResult:
    findings: list[RouteFinding] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    requests: int = 0
    seconds: float = 0

    @property
    def is_more_permissive(self) -> bool:
        return any(it.kind == MORE_PERMISSIVE and not it.is_consequence for it in self.findings)


@dataclass
class ProjectResult:
    name: str
    coverage: ProjectCoverage = field(default_factory=ProjectCoverage)
    notes: list[str] = field(default_factory=list)
    routes: dict[str, RouteResult] = field(default_factory=dict)

    @property
    def has_passed(self) -> bool:
        return not any(route.findings for route in self.routes.values())


def generalize_message(message: str) -> str:
    """Removes the names and numbers from an error message."""
    message = re.sub(r'`[^`]*`|"[^"]*"', "…", message)
    message = re.sub(r"\bpublic\.\w+|\b\d{1,4}\b", "…", message)
    return " ".join(message.split())[:CAUSE_CHARACTERS_MAX]
