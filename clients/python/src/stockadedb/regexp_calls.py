"""Gives each REGEXP of a statement the meaning that `re.search` has."""

from collections.abc import Iterator

from .protocol import Stmt, Value
from .regex import re2_pattern, unsupported_pattern
from .statement import BEFORE_TABLE, TOKEN, Statement, is_parameter

#: RE2 reads this as nothing, and Python rejects it. It marks a pattern in the schema as translated,
#: because a migration that rebuilds a table sends its checks again.
_TRANSLATED = r"\Q\E"

#: An operator follows an operand. After these, REGEXP is the name of a column or of a function.
_BEFORE_NAME = {
    *"(,.=<>+-*/%|&~",
    *("ADD", "ALL", "AND", "AS", "BETWEEN", "BY", "CASE", "COLUMN", "CONSTRAINT", "DISTINCT"),
    *("DROP", "ELSE", "FROM", "GLOB", "HAVING", "IN", "INDEX", "IS", "JOIN", "LIKE", "OF", "ON"),
    *("OR", "RENAME", "RETURNING", "SELECT", "SET", "THEN", "TO", "TRIGGER", "UPDATE", "WHEN"),
    *("WHERE", "WITH", *BEFORE_TABLE),
}
#: Before these, it is an alias.
_AFTER_ALIAS = {"", ",", ")", ";", "FROM", "JOIN", "ON", "WHERE"}
#: These bind more tightly than REGEXP, so they would continue its pattern.
_OPERATORS = {*"|&+-*/%<>", "COLLATE"}


def with_re2_patterns(statement: Statement, bound: Stmt) -> Stmt:
    """Replaces each pattern. It may be a text, a parameter, or several of these joined by `||`.

    Raises:
        NotSupportedError: a pattern is computed in another way, or RE2 has none like it.
    """
    if not any(word.strip('"`[]') == "REGEXP" for word in statement.words):
        return bound
    tokens = [token for token in TOKEN.finditer(statement.text) if token[1]]
    words = [token[1].upper() for token in tokens] + ["", ""]
    values = statement.values_of_tokens(bound)
    parts: list[str] = []
    arguments: list[Value] = []
    starts = set(_pattern_starts(words))
    at = copied = 0
    while at < len(tokens):
        end = _pattern_end(words, at) if at in starts else at + 1
        texts = [token[1] for token in tokens[at:end] if token[1] not in "()|"]
        if at in starts or is_parameter(words[at]):
            pieces = [next(values) if is_parameter(text) else _literal(text) for text in texts]
            value = _translated(pieces) if at in starts else pieces[0]
            parts.append(statement.text[copied : tokens[at].start()])
            copied = tokens[end - 1].end()
            if statement.is_ddl and not any(map(is_parameter, texts)):
                parts.append(_quoted(value))
            else:
                # A parameter may be a pattern in one place only, so each place gets its own.
                parts.append(" ? ")
                arguments.append(value)
        at = end
    return {"sql": "".join([*parts, statement.text[copied:]]), "args": arguments}


def _pattern_starts(words: list[str]) -> Iterator[int]:
    for at, word in enumerate(words):
        if word.strip('"`[]') != "REGEXP":
            continue
        before = words[at - 2] if words[at - 1] == "NOT" else words[at - 1]
        if before not in _BEFORE_NAME:
            if word == "REGEXP" and words[at + 1] not in _AFTER_ALIAS:
                yield at + 1
        elif words[at + 1] == "(" and before not in (*BEFORE_TABLE, "WITH"):
            yield at + 2


def _pattern_end(words: list[str], at: int) -> int:
    depth = 0
    while True:
        while words[at] == "(":
            at, depth = at + 1, depth + 1
        if not (is_parameter(words[at]) or words[at].startswith("'") or words[at] == "NULL"):
            break
        at += 1
        while depth and words[at] == ")":
            at, depth = at + 1, depth - 1
        if words[at : at + 2] == ["|", "|"]:
            at += 2
        elif depth or words[at] in _OPERATORS:
            break
        else:
            return at
    raise unsupported_pattern("a pattern that SQL computes")


def _literal(text: str) -> Value:
    if text.startswith("'"):
        return {"type": "text", "value": text[1:-1].replace("''", "'")}
    return {"type": "null"}


def _translated(pieces: list[Value]) -> Value:
    pattern = ""
    for piece in pieces:
        if piece["type"] == "null":
            return piece
        if piece["type"] == "blob" or piece["type"] == "float":
            raise unsupported_pattern("a pattern that is not a text")
        pattern += piece["value"]
    if not pattern.startswith(_TRANSLATED):
        pattern = _TRANSLATED + re2_pattern(pattern)
    return {"type": "text", "value": pattern}


def _quoted(value: Value) -> str:
    return "'{}'".format(value["value"].replace("'", "''")) if value["type"] == "text" else "NULL"
