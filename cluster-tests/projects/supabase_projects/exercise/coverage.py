"""Measures which tables, policies, functions and triggers the requests exercised."""

from collections import defaultdict

from .catalog import OBJECTS_TABLE, ProjectCatalog
from .recording import ProjectCoverage
from .requests import ApiRequest, JsonRow, RequestOutcome

# The `pg_policy.polcmd` and the `pg_trigger.tgtype` bit of each action.
POLICY_COMMANDS = {
    "select": "r", "download": "r", "list": "r", "insert": "a", "upload": "a",
    "update": "w", "overwrite": "w", "delete": "d", "remove": "d",
}  # fmt: skip
TRIGGER_EVENTS = {"insert": 4, "sign_up": 4, "delete": 8, "update": 16}


class CoverageTracker:
    def __init__(self, catalog: ProjectCatalog) -> None:
        self._catalog = catalog
        self._filled_tables: set[str] = set()
        self._verdicts: dict[tuple[str, str], set[bool]] = defaultdict(set)
        self._succeeded_calls: set[tuple[str, frozenset[str]]] = set()
        self._fired_triggers: set[tuple[str, str]] = set()

    def observe(
        self,
        request: ApiRequest,
        outcome: RequestOutcome,
        rows_before: dict[str, list[JsonRow]],
        events: dict[str, int],
    ) -> None:
        table = request.subject
        self._filled_tables.update(name for name, bits in events.items() if bits & 4)
        if rows_before.get(table):
            self._filled_tables.add(table)
        if request.action == "rpc" and not outcome.code:
            self._succeeded_calls.add((request.target, frozenset(request.body)))
        command = POLICY_COMMANDS.get(request.action)
        if not command or request.caller == "service" or table not in rows_before:
            return
        verdicts = self._verdicts[table, command]
        if outcome.code:
            if outcome.code == "42501" or (table == OBJECTS_TABLE and outcome.code == "404"):
                verdicts.add(False)
            # PostgreSQL checks constraints only for a row that the policies have accepted.
            elif outcome.code.startswith("23") and not outcome.is_raised:
                verdicts.add(True)
        elif request.action == "list":
            files = [
                row["name"] for row in rows_before[table] if row["bucket_id"] == request.target
            ]
            if any(name.startswith(request.body["name"]) for name in files):
                verdicts.add(bool(outcome.body))
        elif request.action == "download":
            if not request.body["is_public"]:
                verdicts.add(True)
        elif request.action != "select":
            verdicts.add(table in events)
        elif not request.filters:
            if outcome.body:
                verdicts.add(True)
            if len(outcome.body) < len(rows_before[table]):
                verdicts.add(False)

    def observe_triggers(
        self,
        request: ApiRequest,
        outcome: RequestOutcome,
        events: dict[str, int],
        called_functions: set[int],
    ) -> None:
        """Counts a trigger if its function ran in a request that had its event on its table."""
        for trigger in self._catalog.triggers:
            bits = events.get(trigger.table, 0)
            if trigger.table == request.subject:
                bits |= TRIGGER_EVENTS.get(request.action, 0)
            # The statistics omit a call that raised an error.
            has_run = (
                trigger.function_oid in called_functions
                or f"{trigger.function}()" in outcome.context
            )
            if bits & trigger.type_bits and has_run:
                self._fired_triggers.add((trigger.table, trigger.name))

    def summarize(self, exposed_schemas: list[str]) -> ProjectCoverage:
        catalog = self._catalog
        allowed, both = {}, {}
        for policy in catalog.policies:
            commands = "rawd" if policy.command == "*" else policy.command
            seen = [self._verdicts[policy.table, command] for command in commands]
            name = f"{policy.table} {policy.name}"
            allowed[name] = any(True in verdicts for verdicts in seen)
            both[name] = any(len(verdicts) == 2 for verdicts in seen)
        functions = {
            f"{f.name}({', '.join(f.parameters)})": (f.name, frozenset(f.parameters))
            in self._succeeded_calls
            for f in catalog.functions
            if f.is_callable and f.name.split(".")[0] in exposed_schemas
        }
        tables = [table.name for table in catalog.tables.values() if not table.is_view]
        return ProjectCoverage(
            {
                "tables": {name: name in self._filled_tables for name in tables},
                "policies allowed": allowed,
                "policies allowed and refused": both,
                "RPCs": functions,
                "triggers": {
                    f"{t.table} {t.name}": (t.table, t.name) in self._fired_triggers
                    for t in catalog.triggers
                },
            }
        )
