"""The option `isolation_level`, and what `select_for_update` does at each level."""

import functools
from collections.abc import Mapping
from typing import Any

from django.core.exceptions import ImproperlyConfigured

from .operations import DatabaseOperations

_LEVELS = ("serializable", "read committed")


def is_read_committed(options: Mapping[str, Any]) -> bool:
    return _level_in(options) == "read committed"


def check_isolation_level(options: Mapping[str, Any]) -> None:
    if _level_in(options) not in _LEVELS:
        raise ImproperlyConfigured(
            f"isolation_level must be {' or '.join(map(repr, _LEVELS))}, "
            f"not {options['isolation_level']!r}"
        )


def _level_in(options: Mapping[str, Any]) -> str:
    return str(options.get("isolation_level") or "serializable").lower()


class LockingOperations(DatabaseOperations):
    """SQLite has no FOR UPDATE. A transaction has the same effect once it holds the writer."""

    def compiler(self, compiler_name: str) -> Any:
        compiler = super().compiler(compiler_name)
        return _locking(compiler) if compiler_name == "SQLCompiler" else compiler


@functools.cache
def _locking(compiler: Any) -> Any:
    class SQLCompiler(compiler):
        def as_sql(self, *arguments: Any, **options: Any) -> Any:
            # A subquery is compiled here too.
            if self.query.select_for_update:
                self.connection.take_writer_with_next_statement()
            return super().as_sql(*arguments, **options)

    # Django's `repr` of a compiler shows this name.
    SQLCompiler.__qualname__ = compiler.__qualname__
    return SQLCompiler
