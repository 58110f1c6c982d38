"""Cursors that take Django's placeholders, and its calls of Python functions."""

import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import chain
from typing import Any

from django.db.backends.sqlite3.base import SQLiteCursorWrapper

from ..cursor import Cursor
from .refusal import refusal_in
from .translation import translate


class ClusterCursor(Cursor):
    def execute(self, sql: str, parameters: Any = None, /) -> Cursor:
        with _refusals():
            return super().execute(*translate(_with_qmarks(sql, parameters), parameters or ()))

    def executemany(self, sql: str, parameters: Iterable[Any], /) -> Cursor:
        rows = iter(parameters)
        first = next(rows, None)
        sql, _ = translate(_with_qmarks(sql, first or ()), None)
        with _refusals():
            return super().executemany(sql, () if first is None else chain([first], rows))


class LocalCursor(SQLiteCursorWrapper):
    """For tests. It runs Django's own functions, but not those that the cluster would refuse."""

    def execute(self, query: str, params: Any = None) -> Any:
        translate(_with_qmarks(query, params), params or ())
        return super().execute(query, params)


def _with_qmarks(sql: str, parameters: Any) -> str:
    if parameters is None:
        return sql
    names = list(parameters) if isinstance(parameters, Mapping) else None
    return str(SQLiteCursorWrapper.convert_query(None, sql, param_names=names))


@contextmanager
def _refusals() -> Iterator[None]:
    try:
        yield
    except sqlite3.OperationalError as error:
        if (refusal := refusal_in(error)) is None:
            raise
        raise refusal from None
