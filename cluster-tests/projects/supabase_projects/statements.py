"""Splits a SQL script into statements."""

import re
from dataclasses import dataclass

_TOKEN = re.compile(
    r"""(?P<comment>--[^\n]*)
    | (?P<block>/\*)
    | [eE]'(?:[^'\\]|\\.|'')*'
    | '[^']*'
    | "[^"]*"
    | (?P<dollar>\$(?:[^\W\d]\w*)?\$)
    | (?P<word>\w[\w$]*)
    | \S""",
    re.VERBOSE | re.DOTALL,
)
_COMMENT_DELIMITER = re.compile(r"/\*|\*/")


@dataclass(frozen=True)
class SqlStatement:
    line: int
    text: str


def split_statements(script: str) -> list[SqlStatement]:
    """Returns the statements without their semicolons and the comments between them."""
    statements = []
    start: int | None = None
    position = end = 0
    # Semicolons inside parentheses and `BEGIN ATOMIC ... END` do not end a statement.
    parentheses = blocks = 0
    previous = ""

    def finish_statement() -> None:
        if start is not None:
            statements.append(SqlStatement(script.count("\n", 0, start) + 1, script[start:end]))

    while token := _TOKEN.search(script, position):
        position = token.end()
        text = token.group().lower()
        if token["comment"]:
            continue
        if token["block"]:
            position = _skip_block_comment(script, position)
            continue
        if text == ";" and parentheses <= 0 and blocks == 0:
            finish_statement()
            start, parentheses = None, 0
            continue
        if token["dollar"]:
            closing = script.find(token.group(), position)
            position = len(script) if closing < 0 else closing + len(text)
        elif text in ("(", ")"):
            parentheses += 1 if text == "(" else -1
        elif (previous, text) == ("begin", "atomic") or (blocks and text == "case"):
            blocks += 1
        elif blocks and text == "end":
            blocks -= 1
        if start is None:
            start = token.start()
        previous, end = text, position
    finish_statement()
    return statements


def _skip_block_comment(script: str, position: int) -> int:
    depth = 1
    for delimiter in _COMMENT_DELIMITER.finditer(script, position):
        depth += 1 if delimiter.group() == "/*" else -1
        if depth == 0:
            return delimiter.end()
    return len(script)
