"""Compares JSON values, and pairs the random values of PostgreSQL with those of AeroDB."""

import math
import re
import time
from collections import defaultdict
from typing import Any

from .freshness import TIMESTAMP, parse_time
from .recording import LOAD_STEP, Recording

UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
EMBEDDED_ID = re.compile(rf"{UUID.pattern}|\b[7-9]\d{{6}}\b")
CLOCK_TOLERANCE_SECONDS = 0.005
# The time between loading and the first request varies, and a dump can be cached for a day.
LOAD_TOLERANCE_SECONDS = 86_400.0
# A number this close to the time of a run is a Unix time.
RUN_SECONDS_MAX = 600
# AeroDB computes some `numeric` functions with 15 significant digits.
NUMBER_TOLERANCE = 1e-14


class ValueMatcher:
    """A fresh value matches any value of its form once, and from then on only that value."""

    def __init__(self, recording: Recording) -> None:
        self._recording = recording
        self._fresh = recording.fresh_values
        self._pairs: dict[Any, Any] = {}
        # When AeroDB began and finished each step.
        self.step_times: dict[int, tuple[float, float]] = {}

    def translate(self, value: Any) -> Any:
        """Replaces PostgreSQL's fresh values with their known counterparts."""
        if isinstance(value, dict):
            return {self.translate(key): self.translate(item) for key, item in value.items()}
        if isinstance(value, list):
            return [self.translate(item) for item in value]
        if value in self._pairs:
            return self._pairs[value]
        if isinstance(value, str):
            return EMBEDDED_ID.sub(self._translate_embedded, value)
        return value

    def match(self, expected: Any, actual: Any, is_unordered: bool = False) -> bool:
        """Keeps the pairs that a match establishes. `is_unordered` applies to nested arrays too."""
        pair_count = len(self._pairs)
        if self._unify(expected, actual, is_unordered):
            return True
        while len(self._pairs) > pair_count:
            self._pairs.popitem()
        return False

    def pair_rows(
        self, expected: list[Any], actual: list[Any], is_unordered: bool
    ) -> tuple[list[tuple[int, int]], list[Any], list[Any]]:
        """Returns the positions of matching rows, and the unmatched rows of each side."""
        keys = self._find_stable_keys(expected) if len(expected) > 4 else []
        groups: dict[tuple[Any, ...], list[int]] = defaultdict(list)
        for position, row in enumerate(actual):
            groups[_project_row(row, keys)].append(position)
        pairs, missing = [], []
        for position, row in enumerate(expected):
            group = groups[tuple(map(self.translate, _project_row(row, keys)))]
            partner = next((p for p in group if self.match(row, actual[p], is_unordered)), None)
            if partner is None:
                missing.append(row)
            else:
                group.remove(partner)
                pairs.append((position, partner))
        return pairs, missing, [actual[p] for group in groups.values() for p in group]

    def is_random(self, value: Any) -> bool:
        """Returns whether the value sorts at random, unlike timestamps and serial numbers."""
        if isinstance(value, float):
            return value in self._fresh
        return isinstance(value, str) and value in self._fresh and not TIMESTAMP.fullmatch(value)

    def find_differing_keys(self, expected: dict[str, Any], actual: dict[str, Any]) -> list[str]:
        """Returns the keys whose values do not match, and pairs no values."""
        pairs = dict(self._pairs)
        keys = [
            key
            for key in expected | actual
            if key not in expected
            or key not in actual
            or not self.match(expected[key], actual[key])
        ]
        self._pairs = pairs
        return keys

    def _find_stable_keys(self, rows: list[Any]) -> list[str]:
        """Returns the columns that can be compared by hash, to avoid comparing all pairs."""
        if not all(isinstance(row, dict) for row in rows):
            return []

        def is_stable(value: Any) -> bool:
            if isinstance(value, str):
                return value not in self._fresh and not EMBEDDED_ID.search(value)
            return value is None

        return [key for key in rows[0] if all(is_stable(row.get(key)) for row in rows)]

    def _unify(self, expected: Any, actual: Any, is_unordered: bool) -> bool:
        if isinstance(expected, dict):
            if not isinstance(actual, dict) or len(expected) != len(actual):
                return False
            for key, item in expected.items():
                key = key if key in actual else self.translate(key)
                if key not in actual or not self._unify(item, actual[key], is_unordered):
                    return False
            return True
        if isinstance(expected, list):
            if not isinstance(actual, list) or len(expected) != len(actual):
                return False
            if is_unordered:
                return not self.pair_rows(expected, actual, is_unordered)[1]
            return all(self._unify(a, b, False) for a, b in zip(expected, actual, strict=True))
        if expected is None or isinstance(expected, bool) or isinstance(actual, bool):
            return expected is actual
        if not isinstance(actual, str if isinstance(expected, str) else int | float):
            return False
        if expected in self._fresh:
            return self._unify_fresh(expected, actual)
        if expected == actual:
            return True
        if isinstance(expected, str):
            return bool(self.translate(expected) == actual)
        is_exact = isinstance(expected, int) and isinstance(actual, int)
        return not is_exact and math.isclose(expected, float(actual), rel_tol=NUMBER_TOLERANCE)

    def _unify_fresh(self, expected: Any, actual: Any) -> bool:
        if isinstance(expected, str) and TIMESTAMP.fullmatch(expected):
            if not self._is_same_time(expected, actual):
                return False
            self._pairs.setdefault(expected, actual)
            return True
        is_number = not isinstance(expected, str)
        if is_number and abs(expected - self._recording.start_time) < RUN_SECONDS_MAX:
            return bool(abs(actual - time.time()) < RUN_SECONDS_MAX)
        if expected in self._pairs and expected not in self._recording.recurring_values:
            return bool(self._pairs[expected] == actual)
        if isinstance(expected, str) and bool(UUID.fullmatch(expected)) != bool(
            UUID.fullmatch(actual)
        ):
            return False
        self._pairs[expected] = actual
        return True

    def _is_same_time(self, expected: str, actual: str) -> bool:
        """Requires the same format, and the same distance from the request that generated it."""
        left, right = TIMESTAMP.fullmatch(expected), TIMESTAMP.fullmatch(actual)
        if not left or not right or left.groups() != right.groups():
            return False
        index = self._fresh[expected]
        # A repair copies PostgreSQL's value.
        if expected == actual or index not in self.step_times:
            return expected == actual
        start, end = self.step_times[index]
        if index == LOAD_STEP:
            origin, tolerance = self._recording.start_time, LOAD_TOLERANCE_SECONDS
        else:
            origin, finish = self._recording.steps[index].period
            tolerance = finish - origin + CLOCK_TOLERANCE_SECONDS
        if "." not in expected:
            # Several requests can generate the same whole second.
            tolerance, end = tolerance + 1, time.time()
        shifted = parse_time(actual) - (parse_time(expected) - origin)
        return start - tolerance <= shifted <= end + tolerance

    def _translate_embedded(self, found: re.Match[str]) -> str:
        text = found[0]
        return str(self._pairs.get(int(text) if text.isdigit() else text, text))


def _project_row(row: Any, keys: list[str]) -> tuple[Any, ...]:
    values = (row.get(key) if isinstance(row, dict) else None for key in keys)
    return tuple(value if isinstance(value, str) else None for value in values)
