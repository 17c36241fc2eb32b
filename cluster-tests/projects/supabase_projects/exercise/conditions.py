"""Derives the equalities between columns and values under which a policy probably accepts a row.

This is a heuristic, not a parser: it follows one random branch of each `OR` into subqueries and
functions, and skips what it does not understand. PostgreSQL decides whether the result works.
"""

import random
import re
from collections.abc import Container
from dataclasses import dataclass, field
from functools import cache
from typing import Any, NamedTuple

from .catalog import OBJECTS_TABLE, USERS_TABLE, PolicyInfo, ProjectCatalog, strip_schema
from .requests import JsonRow

# Stands for the table in a reference to the row that the policy decides on.
TARGET = ""
CALL_DEPTH_MAX = 4
PAST, FUTURE = "2021-01-01T00:00:00Z", "2071-01-01T00:00:00Z"
FILE_COLUMNS = ("bucket_id", "name", "owner", "owner_id", "path_tokens")
CLAUSE_WORDS = {
    ";", "select", "from", "join", "inner", "left", "on", "where", "group", "order", "limit",
    "into", "begin", "return", "if", "elsif", "case", "when", "then", "else", "end", "union",
}  # fmt: skip
IGNORED = r"--[^\n]*|/\*.*?\*/|::[\w.\"]+(?: varying| with(?:out)? time zone)?(?:\[\])?"
TOKEN = re.compile(rf"""{IGNORED}|('(?:[^']|'')*'|[\w$."]+|[-<>=!:@&]+|\S)""", re.DOTALL)
TABLE_ALIAS = re.compile(r"\b(?:from|join)[\s(]+(?=([\w.]+)(?:\s+(?:as\s+)?(\w+))?)")

# Words, and a nested tuple for each pair of parentheses or brackets.
Tokens = tuple[Any, ...]


class ColumnTerm(NamedTuple):
    table: str
    # For a file, a number is a position in its path.
    column: str


class ValueTerm(NamedTuple):
    value: Any


Term = ColumnTerm | ValueTerm | None


@dataclass
class ColumnBindings:
    """Groups of columns that must be equal, with one row for each table. The first value wins."""

    groups: dict[ColumnTerm, list[ColumnTerm]] = field(default_factory=dict)
    values: dict[ColumnTerm, Any] = field(default_factory=dict)

    def equate(self, left: Term, right: Term) -> None:
        if left is None or right is None:
            return
        columns = [term for term in (left, right) if isinstance(term, ColumnTerm)]
        group = list(dict.fromkeys(c for term in columns for c in self.groups.get(term, [term])))
        values = [self.values[column] for column in columns if column in self.values]
        values += [term.value for term in (left, right) if isinstance(term, ValueTerm)]
        for column in group:
            self.groups[column] = group
            if values:
                self.values.setdefault(column, values[0])

    def bind_row(self, table: str, row: JsonRow) -> None:
        for name in self.list_columns(table):
            if row.get(name) is not None:
                self.equate(ColumnTerm(table, name), ValueTerm(row[name]))

    def list_columns(self, table: str) -> list[str]:
        return [term.column for term in self.groups if term.table == table]

    def collect_values(self, table: str) -> JsonRow:
        return {term.column: value for term, value in self.values.items() if term.table == table}


@dataclass
class NameScope:
    aliases: dict[str, str]
    variables: dict[str, Term]
    depth: int = 0
    # The table of the latest `FROM`, to which an unqualified column most likely belongs.
    table: str | None = None


class ConditionReader:
    def __init__(self, catalog: ProjectCatalog, user: JsonRow, rng: random.Random) -> None:
        self._catalog = catalog
        self._user = user
        self._rng = rng
        self._bindings = ColumnBindings()
        self._tables = {
            alias.lower(): name
            for name, table in catalog.tables.items()
            for alias in (name, strip_schema(name))
            if not table.is_view
        } | {USERS_TABLE: USERS_TABLE}

    def read_policy(self, policy: PolicyInfo, is_new: bool) -> ColumnBindings:
        self._bindings = ColumnBindings()
        is_file = policy.table == OBJECTS_TABLE
        variables: dict[str, Term] = {
            f"{prefix}{name}".lower(): ColumnTerm(TARGET, name)
            for name in (FILE_COLUMNS if is_file else self._catalog.tables[policy.table].columns)
            for prefix in ("", f"{strip_schema(policy.table)}.")
        }
        self._read_source(f"where ({policy.choose_expression(is_new)})", variables, 0, True)
        return self._bindings

    def _read_source(
        self, source: str, variables: dict[str, Term], depth: int, is_condition: bool
    ) -> Term:
        aliases = {
            alias: self._tables[name]
            for name, short in TABLE_ALIAS.findall(source.lower().replace('"', ""))
            for alias in (strip_schema(name), short)
            if name in self._tables
        }
        scope, result = NameScope(aliases, variables, depth), None
        for _, statement in _split_tokens(_tokenize(source), (";",)):
            result = self._read_query(statement, scope, is_condition) or result
        return result

    def _read_query(self, tokens: Tokens, scope: NameScope, is_condition: bool = False) -> Term:
        """Reads a statement or an expression, and returns its first value."""
        clauses = _split_tokens(self._choose_part(tokens, "union"), CLAUSE_WORDS)
        sources = [self._tables.get(part[0]) for word, part in clauses if word == "from" and part]
        outer, scope.table = scope.table, next(iter(sources), scope.table)
        results: list[Term] = []
        for word, part in clauses:
            items = [item for _, item in _split_tokens(part, (",",)) if item]
            if word == "into":
                scope.variables.update(zip((item[-1] for item in items), results, strict=False))
            elif ":=" in part:
                value = self._read_term(part[part.index(":=") + 1 :], scope)
                scope.variables[part[part[0] == "declare"]] = value
            elif word in ("if", "elsif", "when"):
                # Such a test can as well lead to a refusal.
                if "null" not in part and self._rng.random() < 0.5:
                    self._read_condition(part, scope)
            elif word in ("where", "on", "from") or is_condition and "into" not in tokens:
                self._read_condition(part, scope)
            elif word in ("", "select", "return", "then", "else") and items:
                results = [self._read_term(item, scope) for item in items]
        scope.table = outer
        return results[0] if results else None

    def _read_condition(self, tokens: Tokens, scope: NameScope) -> None:
        equate = self._bindings.equate
        for _, part in _split_tokens(self._choose_part(tokens, "or"), ("and",)):
            match _split_tokens(part, ("=", "in", "is", "@>", "&&", "<", "<=", ">", ">=", "<>")):
                case [(_, ("not", str(name)))] | [(_, (str(name),)), ("is", ("not", "true"))]:
                    equate(self._resolve_name(name, scope), ValueTerm(False))
                case [(_, left), ("is", ("not", "null"))]:
                    term = self._read_term(left, scope)
                    equate(term, term)
                case _ if "not" in part:
                    pass
                case [(_, left), ("=" | "in" | "is" | "@>" | "&&", right)]:
                    equate(self._read_term(left, scope), self._read_term(right, scope))
                case [(_, left), (operator, ("now", ()) | ("current_timestamp",))]:
                    time = PAST if "<" in operator else FUTURE
                    equate(self._read_term(left, scope), ValueTerm(time))
                case [(_, left), ("<=" | ">=", right)]:
                    equate(self._read_term(left, scope), self._read_term(right, scope))
                case [_]:
                    term = self._read_term(part, scope, is_condition=True)
                    equate(term, ValueTerm(True))

    def _read_term(self, tokens: Tokens, scope: NameScope, is_condition: bool = False) -> Term:
        match tokens:
            case (*value, "as", str()) | ("distinct", *value):
                return self._read_term(tuple(value), scope, is_condition)
            case (str(name),):
                return self._resolve_name(name, scope)
            case ("auth.uid", ()) | (*_, "->>", "'sub'"):
                return ValueTerm(self._user["id"])
            case ("auth.email", ()) | (*_, "->>", "'email'"):
                return ValueTerm(self._user["email"])
            case (("storage.foldername" | "string_to_array", _) | "path_tokens", (str(position),)):
                return ColumnTerm(TARGET, position)
            case ("split_part", (_, ",", "'/'", ",", str(position))):
                return ColumnTerm(TARGET, position)
            case ("exists", tuple(inner)):
                self._read_query(inner, scope)
            case (tuple(inner),) | ("any" | "array", tuple(inner)):
                inner = inner if "select" in inner else self._choose_part(inner, ",")
                return self._read_query(inner, scope, is_condition)
            case (str(name), tuple(inner)):
                return self._read_call(name, inner, scope, is_condition)
        return None

    def _read_call(self, name: str, tokens: Tokens, scope: NameScope, is_condition: bool) -> Term:
        parts = [part for _, part in _split_tokens(tokens, (",",)) if part]
        for function in self._catalog.functions if scope.depth < CALL_DEPTH_MAX else ():
            is_named = name in (function.name.lower(), strip_schema(function.name).lower())
            if is_named and function.required_count <= len(parts) <= len(function.parameters):
                variables: dict[str, Term] = {}
                for number, (key, part) in enumerate(zip(function.parameters, parts, strict=False)):
                    names = (key.lower(), f"${number + 1}", f"{strip_schema(name)}.{key}")
                    variables |= dict.fromkeys(names, self._read_term(part, scope))
                return self._read_source(function.source, variables, scope.depth + 1, is_condition)
        # Functions such as `coalesce`, `lower` and `array_agg` pass on their first argument.
        return self._read_term(parts[0], scope, is_condition) if parts else None

    def _resolve_name(self, name: str, scope: NameScope) -> Term:
        if name.startswith("'"):
            return None if name.startswith("'{") else ValueTerm(name[1:-1].replace("''", "'"))
        if name in ("true", "false", "null"):
            return ValueTerm({"true": True, "false": False}.get(name))
        if name.isdigit():
            return ValueTerm(int(name))
        alias, _, column = name.rpartition(".")
        if name in scope.variables and (alias or not scope.depth):
            return scope.variables[name]
        table = scope.aliases.get(strip_schema(alias)) if alias else scope.table
        if table == USERS_TABLE and column in ("id", "email"):
            return ValueTerm(self._user[column])
        if table in self._catalog.tables:
            for known in self._catalog.tables[table].columns:
                if known.lower() == column:
                    return ColumnTerm(table, known)
        return scope.variables.get(name)

    def _choose_part(self, tokens: Tokens, separator: str) -> Tokens:
        return self._rng.choice(_split_tokens(tokens, (separator,)))[1]


@cache
def _tokenize(source: str) -> Tokens:
    stack: list[list[Any]] = [[]]
    for token in filter(None, TOKEN.findall(source)):
        if token in ("(", "["):
            stack.append([])
        elif token in (")", "]") and len(stack) > 1:
            group = tuple(stack.pop())
            stack[-1].append(group)
        else:
            stack[-1].append(token if token[0] == "'" else token.lower().replace('"', ""))
    return tuple(stack[0])


def _split_tokens(tokens: Tokens, separators: Container[str]) -> list[tuple[str, Tokens]]:
    """Returns each part with the separator that precedes it."""
    parts: list[tuple[str, list[Any]]] = [("", [])]
    for token in tokens:
        if isinstance(token, str) and token in separators:
            parts.append((token, []))
        else:
            parts[-1][1].append(token)
    return [(word, tuple(part)) for word, part in parts]
