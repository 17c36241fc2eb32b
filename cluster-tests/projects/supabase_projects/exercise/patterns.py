"""Produces a string that matches a regular expression from a check constraint."""

import random
import re
import string

TOKEN = re.compile(r"\[(?:\[:\w+:\]|\\.|[^\]])+\]|\\.|\{\d+,?\d*\}|\(\?[:=!]|\(\?\w\)|.", re.DOTALL)
POSIX_CLASSES = {"[:digit:]": "0-9", "[:space:]": " ", "[:upper:]": "A-Z"}
ALPHABET = string.ascii_letters + string.digits + "-_.+@#/: "
OPEN_REPEAT = 3


def generate_match(pattern: str, rng: random.Random) -> str:
    """Follows the first alternative of each group. The result can fail an unusual pattern."""
    groups: list[list[str]] = [[]]
    skipped_depth = 0
    for token in TOKEN.findall(pattern):
        opens_group = token in ("(", "(?:", "(?=", "(?!")
        if skipped_depth:
            skipped_depth += opens_group - (token == ")")
            if skipped_depth:
                continue
        parts = groups[-1]
        if token == "|":
            skipped_depth = 1
        elif opens_group:
            groups.append([])
        elif token == ")" and len(groups) > 1:
            text = "".join(groups.pop())
            groups[-1].append(text)
        elif token == "+" and parts:
            parts[-1] *= OPEN_REPEAT
        elif token[0] == "{" and len(token) > 1 and parts:
            parts[-1] *= max(1, int(re.split("[,}]", token[1:])[0]))
        elif token not in ("^", "$", "*", "?") and not token.startswith("(?"):
            parts.append(_pick_character(token, rng))
    return "".join(groups[0])


def _pick_character(token: str, rng: random.Random) -> str:
    if len(token) == 1:
        return "a" if token == "." else token
    token = re.sub(r"\[:\w+:\]", lambda name: POSIX_CLASSES.get(name[0], "a-z"), token)
    try:
        matching: list[str] = re.findall(token, ALPHABET)
    except re.error:
        return ""
    return rng.choice([c for c in matching if c.islower()] or matching or [token[-1]])
