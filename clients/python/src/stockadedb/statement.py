"""What a connection must know about SQL text, and the values of its parameters as JSON."""

import base64
import functools
import math
import re
import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from .protocol import Stmt, Value

Parameters = Sequence[Any] | Mapping[str, Any]

# As in SQLite, a comment or a quotation that is not closed runs to the end of the text.
TOKEN = re.compile(
    r"""--[^\n]* | /\*.*?(?:\*/|\Z)
    | ( (?:'[^']*'?)+ | (?:"[^"]*"?)+ | (?:`[^`]*`?)+ | \[[^\]]*\]?
      | \?\d* | [:@]?[\w$\x80-\U0010ffff]+ | \S )""",
    re.DOTALL | re.VERBOSE | re.ASCII,
)
_DML_VERBS = ("INSERT", "REPLACE", "UPDATE", "DELETE")
_STORED_PRAGMAS = ("USER_VERSION", "APPLICATION_ID")
#: After these, a name with parentheses is a table with its columns.
BEFORE_TABLE = ("INTO", "TABLE", "VIEW", "EXISTS", "REFERENCES", ".")


def split_script(script: str) -> Iterator[str]:
    """Yields the statements of a script. SQLite decides which semicolons end one."""
    start = 0
    for token in TOKEN.finditer(script):
        if token[1] == ";" and sqlite3.complete_statement(script[start : token.end()]):
            yield script[start : token.end()]
            start = token.end()
    yield script[start:]


class Statement:
    """One statement.

    Attributes:
        words: its tokens in upper case, without comments and semicolons.
        verb: the first of them, or "" if the text has none.
    """

    def __init__(self, text: str) -> None:
        tokens = [token for token in TOKEN.findall(text) if token]
        if "\0" in text:
            raise sqlite3.ProgrammingError("the query contains a null character")
        # A lone surrogate must fail here, where it does not cost the transaction.
        text.encode()
        if ";" in tokens[:-1] and sum(bool(_words_of(part)) for part in split_script(text)) > 1:
            raise sqlite3.ProgrammingError("You can only execute one statement at a time.")
        self.text = text
        self.words = [token.upper() for token in tokens if token != ";"]
        self.verb = self.words[0] if self.words else ""
        self._parameters, self._positions = _parameters_among(tokens)

    @property
    def changes_rows(self) -> bool:
        """Whether `sqlite3` would begin a transaction for it, and count its rows."""
        return self.verb in _DML_VERBS

    @property
    def is_dml(self) -> bool:
        """As `changes_rows`, but also after a WITH clause."""
        if self.verb != "WITH":
            return self.changes_rows
        depth = 0
        for word, following in zip(self.words, self.words[1:], strict=False):
            depth += (word == "(") - (word == ")")
            if word == ")" and depth == 0 and following not in (",", "AS"):
                return following in _DML_VERBS
        return False

    @property
    def is_query(self) -> bool:
        return self.verb in ("SELECT", "VALUES", "WITH") and not self.is_dml

    @property
    def is_ddl(self) -> bool:
        return self.verb in ("CREATE", "ALTER", "DROP")

    @property
    def stored_query(self) -> Statement | None:
        """The query of CREATE TABLE ... AS."""
        if self.verb == "CREATE" and "TABLE" in self.words[1:3]:
            for token in TOKEN.finditer(self.text):
                if token[0].upper() in ("(", "AS"):
                    return None if token[0] == "(" else Statement(self.text[token.end() :])
        return None

    @property
    def may_write(self) -> bool:
        """Whether it can change the database."""
        if self.verb == "PRAGMA":
            is_stored = any(name in word for word in self.words[1:4] for name in _STORED_PRAGMAS)
            return is_stored and ("=" in self.words or "(" in self.words)
        return self.is_dml or self.verb not in ("SELECT", "VALUES", "EXPLAIN", "WITH")

    def bind(self, parameters: Parameters = ()) -> Stmt:
        """Raises what `sqlite3` does for bad parameters."""
        if isinstance(parameters, Mapping):
            values = [_named_value(name, parameters) for name in self._parameters]
        elif isinstance(parameters, tuple | list):
            # An adapter may change the list.
            values = list(parameters)
        elif hasattr(parameters, "__getitem__"):
            values = [parameters[at] for at in range(len(parameters))]
        else:
            raise sqlite3.ProgrammingError("parameters are of unsupported type")
        if len(values) != len(self._parameters):
            raise sqlite3.ProgrammingError(
                "Incorrect number of bindings supplied. The current statement uses "
                f"{len(self._parameters)}, and there are {len(values)} supplied."
            )
        return {"sql": self.text, "args": [_encode(value) for value in values]}

    def values_of_tokens(self, bound: Stmt) -> Iterator[Value]:
        """The value of each parameter in the text. In a script, they are NULL."""
        arguments = bound.get("args") or self.bind_nulls()["args"]
        return (arguments[position] for position in self._positions)

    def bind_nulls(self) -> Stmt:
        return self.bind([None] * len(self._parameters))


def statement_from(text: str) -> Statement:
    """Keeps recent statements, as `sqlite3` does, unless they are very long."""
    return _cached_statement(text) if len(text) < 20_000 else Statement(text)


_cached_statement = functools.lru_cache(128)(Statement)


def _words_of(text: str) -> list[str]:
    return [token for token in TOKEN.findall(text) if token not in ("", ";")]


def is_parameter(token: str) -> bool:
    return token.startswith("?") or (len(token) > 1 and token[0] in ":@$")


def _parameters_among(tokens: list[str]) -> tuple[list[str], list[int]]:
    """The name of each parameter, in SQLite's order, and the position there of each use.

    One without a name is "?".
    """
    names: list[str] = []
    positions: list[int] = []
    seen: dict[str, int] = {}
    for token in tokens:
        if token[0] not in "?:@$" or not is_parameter(token):
            continue
        if token[0] == "?" and token != "?":
            number = min(int(token[1:]), 32_767)
            names += ["?"] * (number - len(names))
            if number > 0:
                names[number - 1] = token
            seen[token] = number - 1
        elif token == "?" or token not in seen:
            seen[token] = len(names)
            names.append(token)
        positions.append(seen[token])
    return names, positions


def _named_value(name: str, parameters: Mapping[str, Any]) -> Any:
    try:
        return parameters[name[1:]]
    except KeyError:
        message = f"You did not supply a value for binding parameter {name}."
        raise sqlite3.ProgrammingError(message) from None


def _encode(value: Any) -> Value:
    value = sqlite3.adapt(value, sqlite3.PrepareProtocol, value)
    if value is None or (isinstance(value, float) and math.isnan(value)):
        return {"type": "null"}
    if isinstance(value, int):
        if not -(2**63) <= value < 2**63:
            raise OverflowError("Python int too large to convert to SQLite INTEGER")
        return {"type": "integer", "value": str(int(value))}
    if isinstance(value, float):
        if math.isinf(value):
            return {"type": "float", "value": "Infinity" if value > 0 else "-Infinity"}
        return {"type": "float", "value": value}
    if isinstance(value, str):
        # A lone surrogate must fail here, where it does not cost the transaction.
        return {"type": "text", "value": value.encode().decode()}
    try:
        return {"type": "blob", "base64": base64.b64encode(memoryview(value)).decode()}
    except TypeError:
        message = f"Error binding parameter: type '{type(value).__name__}' is not supported"
        raise sqlite3.ProgrammingError(message) from None


def decode(value: Any) -> Any:
    """Converts a `Value` of libSQL's protocol, and returns any other object as it is.

    The JSON parser calls it for each object, so that a large result never exists as dictionaries.
    Plain values need no conversion.
    """
    kind = value.get("type")
    if kind == "integer":
        return int(value["value"])
    if kind == "text":
        return value["value"]
    if kind == "float":
        return float(value["value"])
    if kind == "null":
        return None
    if kind == "blob":
        # The server omits the padding, and Python ignores an excess of it.
        return base64.b64decode(value["base64"] + "==")
    return value
