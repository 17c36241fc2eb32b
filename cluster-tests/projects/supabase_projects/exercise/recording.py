"""The requests that ran on PostgreSQL, with their outcomes and effects."""

import hashlib
import pickle
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from .requests import ApiRequest, RequestOutcome

# Stands for the step of values that the migrations or the seed file generated.
LOAD_STEP = -1


@dataclass
class RecordedStep:
    request: ApiRequest
    outcome: RequestOutcome
    # When PostgreSQL began and finished the request, in seconds since the epoch.
    period: tuple[float, float]
    # The new rows, as JSON, of each table that changed.
    tables: dict[str, list[str]] = field(default_factory=dict)
    # Other errors that apply to the same request.
    other_codes: set[str] = field(default_factory=set)
    # A column of the result whose order is specified.
    ordered_by: str | None = None
    # The tables that can influence the outcome, and those that the request could write.
    reads: frozenset[str] = frozenset()
    writes: frozenset[str] = frozenset()


@dataclass
class ProjectCoverage:
    """For each kind of object, whether each object was exercised."""

    kinds: dict[str, dict[str, bool]] = field(default_factory=dict)

    def describe(self) -> str:
        return ", ".join(f"{k} {sum(v.values())}/{len(v)}" for k, v in self.kinds.items())

    def list_gaps(self) -> list[str]:
        return [f"{k}: {name}" for k, v in self.kinds.items() for name in v if not v[name]]


@dataclass
class Recording:
    start_time: float = 0.0
    # The rows of each table before the first step, with referenced tables first.
    tables: dict[str, list[str]] = field(default_factory=dict)
    primary_keys: dict[str, list[str]] = field(default_factory=dict)
    # The columns that a client can assign, for the tables that the API exposes.
    writable_columns: dict[str, list[str]] = field(default_factory=dict)
    steps: list[RecordedStep] = field(default_factory=list)
    # Values that differ between runs, with the index of the step that generated each.
    fresh_values: dict[str | int | float, int] = field(default_factory=dict)
    coverage: ProjectCoverage = field(default_factory=ProjectCoverage)

    def save(self, path: Path) -> None:
        path.write_bytes(pickle.dumps(self))

    @staticmethod
    def load(path: Path) -> "Recording":
        """Reads a file that `save` wrote. It is a pickle, so it must come from a trusted source."""
        recording = pickle.loads(path.read_bytes())
        assert isinstance(recording, Recording)
        return recording


def recorder_digest() -> str:
    """Returns a cache key for the recording code and the date, which `current_date` exposes."""
    digest = hashlib.sha256(datetime.now(UTC).date().isoformat().encode())
    replay_only = {"client", "matching", "mirror", "replay", "report", "selftest"}
    for path in sorted(Path(__file__).parent.glob("*.py")):
        if path.stem not in replay_only:
            digest.update(path.read_bytes())
    return digest.hexdigest()[:16]
