"""Detects a `SELECT INTO` that takes an unspecified one of several unordered rows."""

import re

from psycopg.errors import Diagnostic

from .catalog import Connection

ENABLE_WARNING = "set local plpgsql.extra_warnings = 'too_many_rows';"
TOO_MANY_ROWS = "P0003"
LOCATION = re.compile(r"PL/pgSQL function (.+\)) line (\d+) at SQL statement")


class RowChoiceDetector:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._locations: set[tuple[str, int]] = set()
        connection.add_notice_handler(self._observe)

    def _observe(self, notice: Diagnostic) -> None:
        if notice.sqlstate == TOO_MANY_ROWS and (found := LOCATION.match(notice.context or "")):
            self._locations.add((found[1], int(found[2])))

    def clear(self) -> None:
        self._locations.clear()

    def find_unordered(self) -> str | None:
        """Returns the location of such a statement, if one has run since `clear`."""
        query = "select prosrc from pg_proc where oid::regprocedure::text = %s"
        for function, line in sorted(self._locations):
            for (source,) in self._connection.execute(query, [function.replace("public.", "")]):
                statement = "\n".join(source.split("\n")[line - 1 :]).partition(";")[0]
                is_select = re.match(r"\s*select\b.*\binto\b", statement, re.I | re.S)
                if is_select and not re.search(r"\border\s+by\b", statement, re.I):
                    return f"{function} line {line}"
        return None
