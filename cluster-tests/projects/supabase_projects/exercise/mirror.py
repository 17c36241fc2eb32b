"""Compares the contents of AeroDB's tables with those that PostgreSQL had at the same step."""

import json
from collections import Counter, defaultdict
from dataclasses import dataclass

from .client import AerodbClient
from .matching import ValueMatcher
from .recording import Recording
from .requests import ApiRequest, JsonRow, RequestOutcome, encode_json

REPAIRED_ROWS_MAX = 12


@dataclass
class TableMismatch:
    table: str
    missing: list[JsonRow]
    extra: list[JsonRow]
    # Whether AeroDB's rows changed since they were last read.
    has_changed: bool
    error: RequestOutcome | None = None


class TableMirror:
    def __init__(self, recording: Recording, client: AerodbClient, matcher: ValueMatcher) -> None:
        self.expected = dict(recording.tables)
        # Tables that differ and could not be repaired. They are no longer compared.
        self.diverged: set[str] = set()
        self._recording = recording
        self._client = client
        self._matcher = matcher
        self._actual: dict[str, Counter[str]] = {}
        # Rows that matched before, which need no second comparison.
        self._partners: dict[str, str] = {}
        # The tables that a write to each table can change.
        self._side_effects: dict[str, set[str]] = defaultdict(set)
        for step in recording.steps:
            self._side_effects[step.request.subject] |= step.writes

    def compare_tables(self, names: set[str]) -> list[TableMismatch]:
        ordered = [name for name in self.expected if name in names and name not in self.diverged]
        mismatches = []
        for name, rows in self._client.inspect_tables(ordered).items() if ordered else ():
            if isinstance(rows, RequestOutcome):
                mismatches.append(TableMismatch(name, [], [], has_changed=False, error=rows))
            elif mismatch := self._compare_rows(name, rows):
                mismatches.append(mismatch)
        return mismatches

    def repair_tables(self, mismatches: list[TableMismatch]) -> None:
        """Copies PostgreSQL's rows with the service key, so that later requests are comparable."""
        self.diverged |= {mismatch.table for mismatch in mismatches if mismatch.error}
        # The second round repairs what the triggers of the first one changed.
        for _ in range(2):
            affected: set[str] = set()
            for mismatch in mismatches:
                self._repair_table(mismatch)
                affected |= {mismatch.table, *self._side_effects[mismatch.table]}
            mismatches = self.compare_tables(affected)
        self.diverged |= {mismatch.table for mismatch in mismatches}

    def _compare_rows(self, name: str, rows: list[JsonRow]) -> TableMismatch | None:
        actual = Counter(map(encode_json, rows))
        has_changed = actual != self._actual.get(name, actual)
        self._actual[name] = actual.copy()
        unknown = []
        for row in self.expected[name]:
            partner = self._partners.get(row, "")
            if actual[partner] > 0:
                actual[partner] -= 1
            else:
                unknown.append(row)
        left = list(actual.elements())
        pairs, missing, extra = self._matcher.pair_rows(
            list(map(json.loads, unknown)), list(map(json.loads, left)), is_unordered=False
        )
        self._partners.update((unknown[a], left[b]) for a, b in pairs)
        return TableMismatch(name, missing, extra, has_changed) if missing or extra else None

    def _repair_table(self, mismatch: TableMismatch) -> None:
        table = mismatch.table
        key = self._recording.primary_keys.get(table)
        if not key or len(mismatch.missing) + len(mismatch.extra) > REPAIRED_ROWS_MAX:
            return
        writable = self._recording.writable_columns[table]
        wanted = [self._matcher.translate(row) for row in mismatch.missing]
        for row in mismatch.extra:
            filters = {name: row.get(name) for name in key}
            partner = next((w for w in wanted if all(w[n] == filters[n] for n in key)), None)
            if partner is None:
                self._client.send(ApiRequest("service", "delete", table, filters=filters))
            else:
                wanted.remove(partner)
                body = {name: partner[name] for name in writable if partner[name] != row.get(name)}
                self._client.send(ApiRequest("service", "update", table, body, filters))
        for row in wanted:
            body = {name: row[name] for name in writable}
            self._client.send(ApiRequest("service", "insert", table, body))
