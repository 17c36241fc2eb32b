"""Keeps the gaps that trial runs leave in PostgreSQL's sequences out of the comparison."""

from .catalog import PLATFORM_SCHEMAS, Connection, ProjectCatalog
from .translation import quote_literal

# Each sequence that numbers a primary key restarts in a range of its own. Its values are then as
# recognizable as UUIDs, and are paired with AeroDB's in the same way.
SEQUENCE_START = 7_100_001
SEQUENCE_RANGE = 10_000
# The same applies to the IDs of HTTP requests and queued messages, which functions often return.
MESSAGE_RANGE = 10_000_000


def restart_key_sequences(connection: Connection, catalog: ProjectCatalog) -> list[str]:
    """Restarts the sequences of primary keys, and returns the names of the other sequences."""
    restarted = [
        column.sequence
        for table in catalog.tables.values()
        for column in table.columns.values()
        if column.sequence and column.name in table.primary_key and column.type.name != "int2"
    ]
    for position, name in enumerate(restarted):
        start = SEQUENCE_START + position * SEQUENCE_RANGE
        connection.execute("select setval(%s, %s)", [name, start])
    connection.execute(
        """select setval(oid, %s * row_number() over (order by oid)) from pg_class
           where relkind = 'S' and relnamespace::regnamespace::text in ('net', 'pgmq')""",
        [MESSAGE_RANGE],
    )
    others = connection.execute(
        """select c.oid::regclass::text from pg_class c join pg_namespace n on n.oid = relnamespace
           where relkind = 'S' and nspname !~ %s and c.oid <> all(%s::regclass[])""",
        [PLATFORM_SCHEMAS, restarted],
    )
    return [name for (name,) in others]


def build_sequence_reset(connection: Connection, names: list[str]) -> str:
    """Returns statements that set the sequences back to their current values."""
    statements = []
    for name in names:
        ((value, is_called),) = connection.execute(f"select last_value, is_called from {name}")
        statements.append(f"select setval({quote_literal(name)}, {value}, {is_called})")
    return "; ".join(statements)
