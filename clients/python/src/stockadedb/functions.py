"""Accepts the functions and collations that a program registers, though none of them can run.

Libraries such as peewee register some whenever they connect, and most programs never call them.
The server fails SQL with a name that it lacks. SQL with a name that the server has too is refused
here, because the server's own function would give other results than the program's.
"""

import contextlib
import re
import sqlite3
import warnings
from collections.abc import Iterator
from typing import Any, Literal, NamedTuple

from .errors import error_from
from .session import Session
from .statement import BEFORE_TABLE, Statement

Kind = Literal["function", "collation"]

#: As in `create_function`. A collation has it too.
ANY_COUNT = -1

_MISSING = re.compile(r"no such (function|collation)(?: sequence)?: (.+)")

#: Words that call the function of their name, and its number of arguments.
_KEYWORD_CALLS = {
    "LIKE": ANY_COUNT,
    "GLOB": 2,
    "MATCH": 2,
    "REGEXP": 2,
    "CURRENT_DATE": 0,
    "CURRENT_TIME": 0,
    "CURRENT_TIMESTAMP": 0,
}
#: Patterns and texts that tell `re.search` from `re.match`, and from a search with flags.
_SEARCHES = (("b", "abc"), ("B", "b"), ("^b", "a\nb"), ("a.b", "a\nb"), (r"\w", "é"))

# These match the opcode and the operand P4 of a row of EXPLAIN.
_CALL = re.compile(r"(?:Function|PureFunc|Agg\w+) (.+)\((-?\d+)\)")
_COMPARISON = re.compile(r"(?:CollSeq|Eq|Ne|Lt|Le|Gt|Ge) (.+)-(?:8|16LE|16BE)")
_SORT_KEY = re.compile(r"(?:Open\w+|Reopen\w+|SorterOpen|Compare) k\(\d+,(.*)\)")

#: The lower-case names that each cluster has, by its URLs. A program may connect for each request.
_server_names: dict[tuple[tuple[str, ...], Kind], set[str]] = {}


class Signature(NamedTuple):
    kind: Kind
    #: In lower case.
    name: str
    argument_count: int = ANY_COUNT

    def matches(self, other: Signature) -> bool:
        counts = self.argument_count, other.argument_count
        return self[:2] == other[:2] and (min(counts) < 0 or counts[0] == counts[1])


class Registrations:
    """The names that were registered with one connection."""

    def __init__(self, urls: tuple[str, ...]) -> None:
        self._urls = urls
        self._names: set[tuple[str, str]] = set()
        #: Those that are meant to replace one of the server's own.
        self.overrides: set[Signature] = set()

    def add(self, session: Session, signature: Signature, callback: object) -> None:
        """Raises what a query does. Only the first call of a process sends one."""
        kind, name, _ = signature
        # As in `sqlite3`, a name must be valid Unicode.
        name.encode()
        if (self._urls, kind) not in _server_names:
            rows = session.read_outside_transaction(f"SELECT lower(name) FROM pragma_{kind}_list")
            _server_names[self._urls, kind] = {known for (known,) in rows}
        self._names.add((kind, name))
        if (kind, name) == ("function", "regexp") and not _differs_from_search(callback):
            # SQLite has none, so every program that uses the operator must register one.
            session.has_python_patterns = True
            message = (
                "Python cannot run on the server, so SQL uses its own function regexp, "
                "which finds what re.search(pattern, text) does"
            )
            warnings.warn(message, RuntimeWarning, stacklevel=4)
        elif name in _server_names[self._urls, kind]:
            self.overrides.add(signature)

    def check(self, session: Session, statement: Statement) -> None:
        """Refuses a statement that uses an override. With any, that costs a request.

        The text lacks what views, triggers and columns add. The program lacks definitions, and the
        functions that SQLite compiles into other instructions, such as `coalesce`.
        """
        if not self.overrides:
            return
        for used in _uses_of(session, statement):
            if any(used.matches(override) for override in self.overrides):
                raise error_from(
                    "SQLITE_ERROR",
                    f"the statement uses the {used.kind} {used.name}, which is registered, but "
                    "Python cannot run on the server; to use the server's own, do not register it",
                )

    def explain(self, error: sqlite3.Error) -> None:
        """Extends the message of an error about a name that is registered."""
        missing = _MISSING.fullmatch(str(error))
        if missing and (missing[1], missing[2].lower()) in self._names:
            error.args = (f"{error} (it is registered, but Python cannot run on the server)",)


def _differs_from_search(function: Any) -> bool:
    with contextlib.suppress(Exception):
        return any(bool(function(*pair)) != bool(re.search(*pair)) for pair in _SEARCHES)
    return False


def _uses_of(session: Session, statement: Statement) -> Iterator[Signature]:
    yield from _uses_in_text(statement.words)
    # The server explains no DDL.
    statement = statement.stored_query or statement
    if statement.changes_rows or statement.verb in ("SELECT", "VALUES", "WITH"):
        program = session.program_of(statement)
        for _, opcode, _, _, _, operand, *_ in program:
            yield from _uses_in_instruction(f"{opcode} {operand}")
        pages = {str(page) for _, opcode, _, page, *_ in program if opcode == "OpenWrite"}
        if pages and statement.verb != "DELETE":
            yield from _uses_in_checks(session, pages)


def _uses_in_checks(session: Session, root_pages: set[str]) -> Iterator[Signature]:
    """A read-only connection, which may have explained the statement, leaves out each CHECK."""
    tables = f"type = 'table' AND rootpage IN ({','.join(root_pages)})"
    try:
        rows = session.read_outside_transaction(f"SELECT sql FROM sqlite_schema WHERE {tables}")
    except sqlite3.Error as error:
        if not getattr(error, "sqlite_errorname", "").startswith("SQLITE_AUTH"):
            raise
        return
    for (definition,) in rows:
        words = Statement(definition).words
        for at, word in enumerate(words):
            if word == "CHECK":
                yield from _uses_in_text(words[at : _arguments_at(words, at + 1)[1]])


def _uses_in_instruction(instruction: str) -> Iterator[Signature]:
    if call := _CALL.fullmatch(instruction):
        yield Signature("function", call[1].lower(), int(call[2]))
    elif collations := _COMPARISON.fullmatch(instruction) or _SORT_KEY.fullmatch(instruction):
        # The prefixes give the direction, and the place of NULL.
        for name in collations[1].split(","):
            yield Signature("collation", name.removeprefix("-").removeprefix("N.").lower())


def _uses_in_text(words: list[str]) -> Iterator[Signature]:
    is_index = words[:1] == ["CREATE"] and "INDEX" in words[1:3]
    for at, word in enumerate(words[1:], 1):
        before, name = words[at - 1], word.strip("'\"`[]").lower()
        if before == "COLLATE":
            yield Signature("collation", name)
        elif word in _KEYWORD_CALLS:
            yield Signature("function", name, _KEYWORD_CALLS[word])
        elif words[at + 1 : at + 2] == ["("]:
            count, end = _arguments_at(words, at + 1)
            following = words[end : end + 2]
            is_cte = following in (["AS", "("], ["AS", "NOT"], ["AS", "MATERIALIZED"])
            if not (before in BEFORE_TABLE or is_cte or (is_index and before == "ON")):
                yield Signature("function", name, count)


def _arguments_at(words: list[str], start: int) -> tuple[int, int]:
    """The number of arguments in the parentheses that open there, and the position after them."""
    depth, count = 0, int(words[start + 1 : start + 2] not in ([")"], ["*"]))
    for at in range(start, len(words)):
        depth += (words[at] == "(") - (words[at] == ")")
        count += depth == 1 and words[at] == ","
        if depth == 0:
            return count, at + 1
    return count, len(words)
