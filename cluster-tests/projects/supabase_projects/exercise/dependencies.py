"""Estimates which tables a request can read and write, from the names in its definitions."""

import re
from collections import defaultdict

from .catalog import OBJECTS_TABLE, USERS_TABLE, ProjectCatalog, find_words, strip_schema
from .requests import READ_ACTIONS, ApiRequest

WRITE_TARGET = re.compile(
    r'\b(?:insert\s+into|update|delete\s+from)\s+(?:"?\w+"?\.)?"?(\w+)', re.IGNORECASE
)


class DependencyGraph:
    """An overestimate, in which objects are identified by their lowercase unqualified names."""

    def __init__(self, catalog: ProjectCatalog) -> None:
        self._tables: dict[str, set[str]] = defaultdict(set)
        self._reads: dict[str, set[str]] = defaultdict(set)
        self._writes: dict[str, set[str]] = defaultdict(set)
        self._parents: dict[str, set[str]] = defaultdict(set)
        self._children: dict[str, set[str]] = defaultdict(set)
        for name in [*catalog.tables, USERS_TABLE, OBJECTS_TABLE]:
            if name not in catalog.tables or not catalog.tables[name].is_view:
                self._tables[_to_word(name)].add(name)
        for table in catalog.tables.values():
            self._reads[_to_word(table.name)] |= find_words(table.definition)
            for key in table.foreign_keys:
                self._parents[_to_word(table.name)].add(_to_word(key.parent))
                self._children[_to_word(key.parent)].add(_to_word(table.name))
            for column in table.columns.values():
                self._writes[_to_word(table.name)].update(re.findall(r"(\w+)\(", column.default))
        for policy in catalog.policies:
            self._reads[_to_word(policy.table)] |= find_words(policy.source)
        for trigger in catalog.triggers:
            self._writes[_to_word(trigger.table)].add(trigger.function.lower())
        for function in catalog.functions:
            source = function.source.lower()
            self._reads[_to_word(function.name)] |= find_words(source)
            targets = WRITE_TARGET.findall(source) + re.findall(r"(\w+)\s*\(", source)
            self._writes[_to_word(function.name)].update(targets)

    def find_tables(self, request: ApiRequest) -> tuple[frozenset[str], frozenset[str]]:
        """Returns the tables that the request can read, and those that it can write."""
        start = {_to_word(request.subject)}
        if request.embed:
            start |= {_to_word(request.embed.table), _to_word(request.embed.parent)}
        written: set[str] = set()
        if request.action not in READ_ACTIONS:
            if request.action.startswith("delete"):
                start = _find_reachable(start, self._children)
            written = _find_reachable(start, self._writes)
            start = written.union(*(self._parents[word] for word in written))
        return self._to_tables(_find_reachable(start, self._reads)), self._to_tables(written)

    def can_call_random(self, request: ApiRequest) -> bool:
        return "random" in _find_reachable({_to_word(request.subject)}, self._writes)

    def _to_tables(self, words: set[str]) -> frozenset[str]:
        return frozenset(table for word in words for table in self._tables.get(word, ()))


def _to_word(name: str) -> str:
    return strip_schema(name).lower()


def _find_reachable(start: set[str], edges: dict[str, set[str]]) -> set[str]:
    reached, waiting = set(start), list(start)
    while waiting:
        new = edges.get(waiting.pop(), set()) - reached
        reached |= new
        waiting += new
    return reached
