"""The differences that a replay found."""

from dataclasses import dataclass, field
from typing import Any

from .requests import encode_json

MORE_PERMISSIVE = "MORE PERMISSIVE"
STRICTER = "stricter"
DIFFERENT_RESULT = "different result"
LINE_LENGTH_MAX = 420


@dataclass
class Difference:
    kind: str
    # The table, view or function.
    subject: str
    caller: str
    request: str
    expected: str
    actual: str
    # How many more requests of the same kind differed in the same way.
    repeats: int = 0

    def __str__(self) -> str:
        repeats = f" (+{self.repeats} similar)" if self.repeats else ""
        lines = (
            f"{self.kind}{repeats}: {self.caller}: {self.request}",
            f"  PostgreSQL: {self.expected}",
            f"  AeroDB:     {self.actual}",
        )
        return "\n".join(line[:LINE_LENGTH_MAX].replace("\n", " ") for line in lines)


@dataclass
class Report:
    differences: list[Difference] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    compared: int = 0
    # Requests that were not compared, because an earlier difference could change their outcome.
    skipped: int = 0

    @property
    def is_more_permissive(self) -> bool:
        return any(difference.kind == MORE_PERMISSIVE for difference in self.differences)


def describe_rows(rows: list[Any], columns: list[str] | None = None) -> str:
    """Summarizes the rows that only one side has, or the given columns of the first one."""
    if not rows:
        return "no such row"
    first = {name: rows[0].get(name, "(absent)") for name in columns} if columns else rows[0]
    return f"{len(rows)} row(s) such as {encode_json(first)}"
