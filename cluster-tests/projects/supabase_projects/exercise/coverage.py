"""Measures which tables, policies, functions and triggers the requests exercised."""

from .catalog import ProjectCatalog
from .policies import PolicyTracker, is_constant, is_reachable
from .recording import CONSTANT_POLICIES, POLICIES, ProjectCoverage
from .requests import ApiRequest, JsonRow, RequestOutcome

# The `pg_trigger.tgtype` bit of each action.
TRIGGER_EVENTS = {"insert": 4, "sign_up": 4, "delete": 8, "update": 16}


class CoverageTracker:
    def __init__(self, catalog: ProjectCatalog) -> None:
        self._catalog = catalog
        self._filled_tables: set[str] = set()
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

    def summarize(self, tracker: PolicyTracker, exposed_schemas: list[str]) -> ProjectCoverage:
        catalog = self._catalog
        conditional, constant, unreachable = {}, {}, []
        for policy in catalog.policies:
            name, outcomes = f"{policy.table} {policy.name}", tracker.outcomes[policy]
            if not is_reachable(policy, exposed_schemas):
                unreachable.append(name)
            elif is_constant(policy):
                constant[name] = bool(outcomes)
            else:
                conditional[name] = len(outcomes) == 2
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
                POLICIES: conditional,
                CONSTANT_POLICIES: constant,
                "RPCs": functions,
                "triggers": {
                    f"{t.table} {t.name}": (t.table, t.name) in self._fired_triggers
                    for t in catalog.triggers
                },
            },
            unreachable,
        )
