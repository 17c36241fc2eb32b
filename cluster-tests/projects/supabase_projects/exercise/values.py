"""Chooses values of a type, preferring the literals that the project compares a name with."""

import random
import re
from collections import Counter, defaultdict
from datetime import date
from typing import Any

from .catalog import ProjectCatalog, TableColumn, ValueType
from .patterns import generate_match

PRIVILEGED = re.compile(r"admin|super|owner|staff|manager|moderator|master", re.IGNORECASE)
ROLE_LIKE = re.compile(
    r"role|admin|permission|staff|super|(user|account)_?type|access_level", re.IGNORECASE
)
NEGATIVE_FLAG = re.compile(
    r"deleted|banned|blocked|archived|revoked|suspended|disabled|used", re.IGNORECASE
)
END_TIME = re.compile(r"expir|end|until|due|deadline|_to$|out$", re.IGNORECASE)
INTEGER_TYPES = ("int2", "int4", "int8")
NUMBER_TYPES = (*INTEGER_TYPES, "numeric", "float4", "float8")
TEXT_TYPES = ("text", "varchar", "bpchar", "citext", "name")
TIME_TYPES = ("timestamptz", "timestamp", "date")
# Mixed case and accents distinguish a linguistic order from the order of code points.
WORDS = ("apple", "Birch", "éclair", "delta", "Zinc", "maple")
OTHER_TYPES: dict[str, list[Any]] = {
    "interval": ["1 day", "02:30:00"],
    "timetz": ["09:00:00+00"],
    "inet": ["192.0.2.1"],
    "cidr": ["192.0.2.0/24"],
    "bytea": ["\\x00ff"],
    "point": ["(1,2)"],
    "tsvector": ["apple"],
}
TEXT_LENGTH_MAX = 300


def find_literals(text: str) -> list[str]:
    found = (literal.replace("''", "'") for literal in re.findall(r"'((?:[^']|'')*)'", text))
    return list(dict.fromkeys(found))


class ValueSource:
    def __init__(self, catalog: ProjectCatalog) -> None:
        self.rng = random.Random(0)
        self._source = catalog.collect_source()
        self._compared: dict[str, list[str]] = {}
        self._count = 0
        self._positions: dict[str, list[int]] = defaultdict(list)
        for word in re.finditer(r"\w+", self._source):
            self._positions[word[0].lower()].append(word.end())
        arrays = re.findall(r"array_(?:elements|length)\w*\((?:\w+\.)?(\w+)", self._source)
        self._literal_counts = Counter(re.findall(r"'([\w .:-]+)'", self._source))
        self._array_names = set(arrays)

    def _find_after(self, name: str, pattern: str) -> list[str]:
        """Returns the first group of `pattern` wherever it follows the word `name`."""
        compiled = re.compile(pattern, re.IGNORECASE)
        matches = (compiled.match(self._source, end) for end in self._positions[name.lower()])
        return [found[1] for found in matches if found]

    def find_compared(self, name: str) -> list[str]:
        """Returns the strings that definitions compare with `name`, most frequent first."""
        if name not in self._compared:
            operand = r"(\(?\(?array\[[^\]]*\]|\([^()]*\)|'[^']*')"
            operator = r"""["')]*(?:::\w+\)?)?\s*(?:=\s*any|<>\s*all|=|<>|!=|not in|in)\s*"""
            text = " ".join(self._find_after(name, operator + operand))
            literals = find_literals(text)
            self._compared[name] = sorted(literals, key=lambda literal: -text.count(f"'{literal}'"))
        return self._compared[name]

    def list_choices(self, name: str, value_type: ValueType, checks: str) -> list[str]:
        """Returns the values of an enum or of a string that is used like one."""
        if value_type.labels:
            compared = [label for label in self.find_compared(name) if label in value_type.labels]
            return list(dict.fromkeys([*compared, *value_type.labels]))
        if value_type.name not in TEXT_TYPES:
            return []
        listed = re.findall(r"ARRAY\[[^\]]*\]|= '[^']*'", checks + value_type.checks)
        allowed = find_literals(" ".join(listed))
        compared = [text for text in self.find_compared(name) if text]
        if allowed:
            return list(dict.fromkeys([text for text in compared if text in allowed] + allowed))
        if ROLE_LIKE.search(name) and not name.endswith("id"):
            roles = [text for text in compared if text not in ("authenticated", "service_role")]
            return list(dict.fromkeys([*roles, "admin", "user"]))
        return compared

    def choose_role(self, column: TableColumn, checks: str, is_privileged: bool) -> Any:
        """Returns a value for a column that grants privileges, or `None` for another column."""
        if column.type.name == "bool":
            return is_privileged if ROLE_LIKE.search(column.name) else None
        choices = self.list_choices(column.name, column.type, checks)
        privileged = [text for text in choices if PRIVILEGED.search(text)]
        if not choices or not (ROLE_LIKE.search(column.name) or "admin" in privileged):
            return None
        if is_privileged:
            ranked = privileged or choices
            choice = max(ranked, key=lambda text: self._literal_counts[text])
        else:
            choice = ([text for text in choices if text not in privileged] or choices)[-1]
        return [choice] if column.type.is_array else choice

    def choose_value(
        self, name: str, value_type: ValueType, variant: int, checks: str = "", modifier: int = -1
    ) -> Any:
        """Variant 0 tends to satisfy conditions, 1 to fail them, and higher ones are random."""
        self._count += 1
        value = self._choose_scalar(name, value_type, variant, checks + value_type.checks, modifier)
        return [value] if value_type.is_array and value is not None else value

    def create_uuid(self) -> str:
        """Ascending IDs make the order of keys the order of insertion."""
        self._count += 1
        return f"a{self._count:07x}-0000-4000-8000-{self._count:012x}"

    def _choose_scalar(
        self, name: str, value_type: ValueType, variant: int, checks: str, modifier: int
    ) -> Any:
        kind, rng = value_type.name, self.rng
        choices = self.list_choices(name, value_type, checks)
        is_closed = value_type.labels or "ARRAY[" in checks
        if choices and (is_closed or variant == 0 or rng.random() < 0.5):
            return choices[-variant % len(choices)] if variant < 2 else rng.choice(choices)
        if kind == "uuid":
            return self.create_uuid()
        if kind == "bool":
            is_negative = NEGATIVE_FLAG.search(name) is not None
            return (variant == 0) != is_negative if variant < 2 else rng.random() < 0.5
        if kind in NUMBER_TYPES:
            return self._choose_number(kind, variant, checks)
        if kind in TEXT_TYPES:
            text = self._choose_text(name, variant, checks)
            return text[-(modifier - 4) :] if modifier > 4 else text
        if kind in TIME_TYPES:
            is_future = (
                variant != 1 if END_TIME.search(name) else variant > 1 and rng.random() < 0.3
            )
            year = 2071 if is_future else 2021
            if kind == "date":
                # Triggers can write a row for each day or week between two dates.
                year = date.today().year + (1 if is_future else -1)
            day = f"{year}-{rng.randint(1, 12):02}-{rng.randint(1, 28):02}"
            return day if kind == "date" else f"{day}T{rng.randint(0, 23):02}:30:00Z"
        if kind == "time":
            return f"{rng.randint(13, 20) if END_TIME.search(name) else rng.randint(6, 12):02}:00"
        if kind in ("json", "jsonb"):
            return self._choose_json(name, variant)
        if kind in ("vector", "halfvec"):
            return str([rng.randint(1, 4) for _ in range(modifier if modifier > 0 else 3)])
        return rng.choice(OTHER_TYPES.get(kind, [None]))

    def _choose_number(self, kind: str, variant: int, checks: str) -> int | float:
        bounds = [int(text) for text in re.findall(r"(?<![\w.])\d{1,9}", checks)]
        if bounds and variant > 1:
            return self.rng.choice(bounds) + self.rng.choice((0, 0, 1, -1))
        number = self.rng.randint(1, 5 if variant < 2 else 9 * variant)
        return number if kind in INTEGER_TYPES else number + self.rng.choice((0, 0.25, 0.5))

    def _choose_text(self, name: str, variant: int, checks: str) -> str:
        if "email" in name:
            return f"person{self._count}@example.test"
        if patterns := re.findall(r"[^!~]~\*? '((?:[^']|'')*)'", checks):
            return generate_match(self.rng.choice(patterns), self.rng)
        lengths = [int(text) for text in re.findall(r"length\(.*?[=>] (\d+)", checks)]
        if variant > 1 and lengths:
            length = min(self.rng.choice(lengths) + self.rng.randint(0, 1), TEXT_LENGTH_MAX)
            return str(self._count).rjust(length, "a")[-length:]
        if variant > 1 and (literals := find_literals(checks)) and self.rng.random() < 0.5:
            return self.rng.choice(literals).replace("%", str(self._count))
        if "phone" in name:
            return f"+1555{self._count:07}"
        return f"{self.rng.choice(WORDS)}{self._count}"

    def _choose_json(self, name: str, variant: int) -> Any:
        """Returns an object with the keys that the project reads from `name`, or an array."""
        keys = self._find_after(name, r"\s*->>?\s*'(\w+)'")
        item: dict[str, Any] = {key: self.rng.randint(1, 5) for key in keys}
        flags = self._find_after(name, r"\s*->>?\s*'(\w+)'(?:::text)?\s*\)+::bool")
        item |= dict.fromkeys(flags, variant == 0)
        item = item or {"note": self.rng.choice(WORDS)}
        if name in self._array_names or (variant > 1 and self.rng.random() < 0.4):
            return [item] if variant % 2 == 0 else []
        return item
