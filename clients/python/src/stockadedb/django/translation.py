"""Replaces the calls of the Python functions that Django adds to SQLite with plain SQL.

It works on the text of a statement, so it covers the ORM, migrations and raw SQL alike. A statement
without such a call costs one search.
"""

import functools
import inspect
import itertools
import re
import sqlite3
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from ..regex import re2_pattern
from ..statement import TOKEN, Parameters
from . import aggregates, dates, ranges, scalars
from .lists import PARAMETERS_MAX, with_packed_lists
from .refusal import not_supported

#: Each takes the SQL of its arguments, or the value where the annotation is `dates.Constant`.
_FUNCTIONS = {**scalars.FUNCTIONS, **dates.FUNCTIONS}
_MISSING = {"MD5", "SHA1", "SHA224", "SHA256", "SHA384", "SHA512", "UUIDV7"}
_NAMES = {*_FUNCTIONS, *aggregates.FUNCTIONS, *_MISSING}
_MAY_HAVE_CALL = re.compile(
    rf"\b(?:(?:{'|'.join(sorted(_NAMES))})\s*\(|REGEXP\b|NOW'\))", re.IGNORECASE
)

#: After these, a name with parentheses is a table with its columns.
_BEFORE_TABLE = {"INTO", "TABLE", "VIEW", "EXISTS", "REFERENCES", "WITH", "RECURSIVE", "."}
#: These bind more tightly than REGEXP, so they would continue its pattern.
_OPERATORS = {*"|&+-*/%<>", "COLLATE"}
#: Between these, a comparison is an operand of nothing that binds more tightly.
_BEFORE_CONDITION = {"(", ",", "AND", "OR", "NOT", "ON", "SELECT", "WHEN", "WHERE", "HAVING"}
_AFTER_CONDITION = {
    *("", ")", ",", ";", "AND", "OR", "AS", "THEN", "FROM", "WHERE", "GROUP", "HAVING", "ORDER"),
    *("LIMIT", "RETURNING", "UNION", "INTERSECT", "EXCEPT"),
}
_CLAUSES = {"FROM", "WHERE", "GROUP", "HAVING", "ORDER"}
_COLUMN = re.compile(r'((\w+|"[^"]+")\.)?([A-Za-z_]\w*|"[^"]+")')
_RANDOM = re.compile(r"\brandom(blob)?\s*\(", re.IGNORECASE)
_QUOTED_OR_COMMA = re.compile(r"""('[^']*'|"[^"]*")|, """)
_AGGREGATE = re.compile(r"AVG|COUNT|\w*GROUP_\w+|MAX|MEDIAN|MIN|PERCENTILE\w*|STRING_AGG|SUM|TOTAL")
#: A longer argument is computed once, in a subquery. A column is shorter.
_COPIED_CHARACTERS_MAX = 150
#: The copies of nested calls multiply.
_CALL_CHARACTERS_MAX = 1_000_000


def translate(sql: str, parameters: Parameters | None) -> tuple[str, Parameters]:
    """Returns the statement and its parameters, which are unknown for `executemany`.

    Raises:
        NotSupportedError: no SQL would give exactly the value of Django's function.
    """
    if isinstance(parameters, Sequence) and len(parameters) > PARAMETERS_MAX:
        sql, parameters = with_packed_lists(sql, parameters)
    if _MAY_HAVE_CALL.search(sql) is None:
        return sql, parameters or ()
    return _Translation(sql, parameters).result()


class _Translation:
    def __init__(self, sql: str, parameters: Parameters | None) -> None:
        self._are_known = parameters is not None
        self._is_named = isinstance(parameters, Mapping)
        #: By placeholder. Each gets a number, so that its copies refer to the same value.
        self._values: dict[str, Any] = (
            {f":{name}": value for name, value in parameters.items()}
            if isinstance(parameters, Mapping)
            else {f"?{number}": value for number, value in enumerate(parameters or (), 1)}
        )
        #: The tokens, and the space and the comments before each.
        self._tokens: list[str] = []
        self._gaps: list[str] = []
        end = count = 0
        for match in TOKEN.finditer(sql):
            if token := match[1]:
                count += token == "?"
                self._tokens.append(f"?{count}" if token == "?" else token)
                self._gaps.append(sql[end : match.start()])
                end = match.end()
        if self._are_known and not self._is_named and count != len(self._values):
            raise sqlite3.ProgrammingError("Incorrect number of bindings supplied.")
        self._words = [token.upper() for token in self._tokens]
        self._is_ddl = self._word(0) in ("CREATE", "ALTER")
        #: For `Now`. On the server, the time stands still during a transaction.
        self._now = datetime.now(UTC).strftime("%Y-%m-%d %H:%M:%S.%f")[:-3]

    def result(self) -> tuple[str, Parameters]:
        sql = self._text(0, len(self._tokens))
        if self._is_named or not self._are_known:
            return sql, {name[1:]: value for name, value in self._values.items()}
        numbers: dict[str, int] = {}

        def renumber(match: re.Match[str]) -> str:
            if match[0] not in self._values:
                return match[0]
            return f"?{numbers.setdefault(match[0], len(numbers) + 1)}"

        return TOKEN.sub(renumber, sql), [self._values[name] for name in numbers]

    def _word(self, at: int) -> str:
        return self._words[at] if 0 <= at < len(self._words) else ""

    def _text(self, start: int, end: int) -> str:
        parts, at = [], start
        while at < end:
            word, gap = self._words[at], self._gaps[at] if at > start else ""
            is_name = word in _NAMES and self._word(at - 1) not in _BEFORE_TABLE
            if is_name and self._word(at + 1) == "(":
                text, at = self._range(at) or self._call(at)
            elif word == "REGEXP" and self._word(at - 1) != ".":
                text, at = self._regexp(at)
            elif word == "'NOW'" and self._is_call_of_now(at):
                text, at = self._placeholder(self._now), at + 1
            else:
                text, at = self._tokens[at], at + 1
            parts += [gap, text]
        return "".join(parts)

    def _is_call_of_now(self, at: int) -> bool:
        return not self._is_ddl and (self._word(at - 4), self._word(at + 1)) == ("STRFTIME", ")")

    def _placeholder(self, value: str) -> str:
        """A value stays out of the text if it can, because the server keeps and shows texts."""
        if self._is_ddl or not self._are_known:
            return "'{}'".format(value.replace("'", "''"))
        number = len(self._values) + 1
        name = f":_value{number}" if self._is_named else f"?{number}"
        self._values[name] = value
        return name

    def _arguments(self, opening: int) -> tuple[list[tuple[int, int]], int]:
        """The start and the end of each, and the position after the closing parenthesis."""
        spans, depth, start = [], 0, opening + 1
        for at in range(opening, len(self._words)):
            word = self._words[at]
            depth += (word == "(") - (word == ")")
            if depth == 0 or (depth == 1 and word == ","):
                spans += [(start, at)] if at > start else []
                start = at + 1
            if depth == 0:
                return spans, at + 1
        raise sqlite3.OperationalError("incomplete input")

    def _range(self, at: int) -> tuple[str, int] | None:
        """Replaces a whole comparison of a column's truncation with constants."""
        name = self._words[at]
        if name not in ranges.FUNCTIONS or not self._begins_condition(at):
            return None
        spans, end = self._arguments(at + 1)
        operator, operands, end = self._comparison(end)
        if not operands or self._word(end) not in _AFTER_CONDITION:
            return None
        call, _ = self._call(at)
        *unit, column, zone, stored_zone = spans
        if not _COLUMN.fullmatch(self._text(*column)):
            return None
        try:
            values = [self._constant(name, *span) for span in operands]
        except sqlite3.NotSupportedError:
            return None
        truncation = ranges.Truncation(
            call,
            self._text(*column),
            self._constant(name, *unit[0]) if unit else "day",
            self._constant(name, *zone),
            self._constant(name, *stored_zone),
            has_time=ranges.FUNCTIONS[name],
        )
        sql = truncation.compared(operator, values, self._placeholder)
        return None if sql is None else (sql, end)

    def _begins_condition(self, at: int) -> bool:
        """AND may belong to BETWEEN, and NOT to IS."""
        if self._word(at - 1) == "AND":
            depth = 0
            for word in reversed(self._words[: at - 1]):
                depth += (word == ")") - (word == "(")
                if depth < 0 or (depth == 0 and word in ("AND", "BETWEEN")):
                    return word != "BETWEEN"
        return self._word(at - 1) in _BEFORE_CONDITION and self._word(at - 2) != "IS"

    def _comparison(self, at: int) -> tuple[str, list[tuple[int, int]], int]:
        """The operator at a position, its operands if each may be a constant, and their end."""
        operator = self._word(at)
        if operator == "IN" and self._word(at + 1) == "(":
            return operator, *self._arguments(at + 1)
        if operator == "BETWEEN" and self._word(at + 2) == "AND":
            return operator, [(at + 1, at + 2), (at + 3, at + 4)], at + 4
        if operator not in ("<", ">", "="):
            return operator, [], at
        if operator != "=" and self._word(at + 1) == "=":
            operator, at = f"{operator}=", at + 1
        end = self._arguments(at + 1)[1] if self._word(at + 1) == "(" else at + 2
        return operator, [(at + 1, end)], end

    def _is_beside_window(self, at: int) -> bool:
        """Whether its SELECT computes it after a window, where a subquery cannot aggregate."""
        if "OVER" not in self._words:
            return False
        select, clause = self._places[at]
        window_count = sum(
            word == "OVER" and place[0] == select
            for word, place in zip(self._words, self._places, strict=True)
        )
        return clause in ("SELECT", "ORDER", "OVER") and window_count > (clause == "OVER")

    @functools.cached_property
    def _places(self) -> list[tuple[int, str]]:
        """For each token, the position of its SELECT, and its clause, which is OVER in a window."""
        places, stack = [], [(0, "")]
        for at, word in enumerate(self._words):
            select, clause = stack[-1]
            if word == "(":
                is_window = "OVER" in (self._word(at - 1), self._word(self._arguments(at)[1]))
                stack.append((select, "OVER" if is_window else clause))
            elif word == ")" and len(stack) > 1:
                stack.pop()
            elif word == "SELECT":
                stack[-1] = at, word
            elif word in _CLAUSES and clause != "OVER":
                stack[-1] = select, word
            places.append(stack[-1])
        return places

    def _call(self, at: int) -> tuple[str, int]:
        name = self._words[at]
        if name in _MISSING:
            raise not_supported(f"the function {name}")
        spans, end = self._arguments(at + 1)
        if name in aggregates.SUBQUERIES and self._is_beside_window(at):
            raise not_supported(f"{name} beside a window function")
        if name in aggregates.FUNCTIONS:
            sql, end = self._aggregate(name, spans, end)
        else:
            sql = self._scalar(name, spans)
        if len(sql) > _CALL_CHARACTERS_MAX:
            raise not_supported(f"such deeply nested calls of {name}")
        if self._is_ddl:
            # Django finds the columns of a table by splitting its SQL at each comma with a space.
            sql = _QUOTED_OR_COMMA.sub(lambda match: match[1] or ",", sql)
        # Like the result of a function, that of the plus sign has no affinity.
        return f"(+({sql}))", end

    def _aggregate(self, name: str, spans: list[tuple[int, int]], end: int) -> tuple[str, int]:
        if len(spans) != 1:
            raise _wrong_count(name)
        clause_end = self._arguments(end + 1)[1] if self._word(end) == "FILTER" else end
        if self._word(clause_end) == "OVER" or self._word(spans[0][0]) == "DISTINCT":
            raise not_supported(f"{name} with a window or DISTINCT")
        value, clause = self._text(*spans[0]), self._text(end, clause_end)
        _refuse_random(name, value + clause)
        return aggregates.FUNCTIONS[name](f"({value})", clause), clause_end

    def _scalar(self, name: str, spans: list[tuple[int, int]]) -> str:
        are_constant = _constant_arguments(name)
        if len(spans) != len(are_constant):
            raise _wrong_count(name)
        # An index, a constraint or a generated column cannot have a subquery.
        may_move = not self._is_ddl and not any(self._has_aggregate(*span) for span in spans)
        if name in scalars.SUBQUERIES and not may_move:
            raise not_supported(f"{name} of an aggregate, or in the schema")
        arguments, columns = [], []
        for span, is_constant in zip(spans, are_constant, strict=True):
            if is_constant:
                arguments.append(self._constant(name, *span))
                continue
            sql = self._text(*span)
            _refuse_random(name, sql)
            if may_move and len(sql) > _COPIED_CHARACTERS_MAX:
                columns.append(f"{sql} AS _argument{len(arguments)}")
                sql = f"_argument{len(arguments)}"
            arguments.append(f"({sql})")
        body = _FUNCTIONS[name](*arguments)
        return f"SELECT {body} FROM (SELECT {', '.join(columns)})" if columns else body

    def _has_aggregate(self, start: int, end: int) -> bool:
        """In a subquery, it could aggregate that one row instead of the rows of the statement."""
        return any(
            word == "OVER"
            or (following == "(" and (word in aggregates.FUNCTIONS or _AGGREGATE.fullmatch(word)))
            for word, following in itertools.pairwise(self._words[start:end])
        )

    def _constant(self, name: str, start: int, end: int) -> Any:
        """The value of a parameter or a literal."""
        if self._word(start) == "(" and self._arguments(start)[1] == end:
            return self._constant(name, start + 1, end - 1)
        token = self._tokens[start] if end == start + 1 and self._word(start) else ""
        if token in self._values:
            return self._values[token]
        if token.startswith("'"):
            return token[1:-1].replace("''", "'")
        if token.upper() == "NULL":
            return None
        raise not_supported(f"{name} with a computed pattern, unit or time zone")

    def _regexp(self, at: int) -> tuple[str, int]:
        """Django sends `REGEXP ?`, or `REGEXP '(?i)' || ?`."""
        pieces: list[Any] = []
        while not pieces or self._words[at - 1 : at + 1] == ["|", "|"]:
            end = self._arguments(at + 1)[1] if self._word(at + 1) == "(" else at + 2
            pieces.append(self._constant("REGEXP", at + 1, end))
            at = end + 1
        if self._word(end) in _OPERATORS:
            raise not_supported("REGEXP with a computed pattern")
        if None in pieces:
            return "REGEXP NULL", end
        pattern = re2_pattern("".join(map(str, pieces)))
        return f"REGEXP {self._placeholder(pattern)}", end


@functools.cache
def _constant_arguments(name: str) -> Sequence[bool]:
    arguments = inspect.signature(_FUNCTIONS[name]).parameters.values()
    return [argument.annotation is dates.Constant for argument in arguments]


def _refuse_random(name: str, sql: str) -> None:
    """Each copy of the argument would have another value."""
    if _RANDOM.search(sql):
        raise not_supported(f"{name} of a random value")


def _wrong_count(name: str) -> sqlite3.Error:
    return sqlite3.OperationalError(f"wrong number of arguments to function {name}()")
