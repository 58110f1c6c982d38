"""Applies `detect_types` and `text_factory` to a result, as `sqlite3` does."""

import contextlib
import re
import sqlite3
from collections.abc import Callable, Sequence
from typing import Any

from .errors import error_from
from .protocol import Column

#: From `register_converter`, or a `text_factory`.
Converter = Callable[[bytes], Any]


def column_name(column: Column, detect_types: int) -> str:
    """With `PARSE_COLNAMES`, the name of "day [date]" is "day"."""
    name = column["name"]
    return re.split(r" ?\[", name)[0] if detect_types & sqlite3.PARSE_COLNAMES else name


def column_converter(column: Column, detect_types: int) -> Converter | None:
    """The converter that the column's name asks for, or else that of its declared type."""
    types = []
    if detect_types & sqlite3.PARSE_COLNAMES:
        types += re.findall(r"\[([^\[\]]*)\]", column["name"])[:1]
    if detect_types & sqlite3.PARSE_DECLTYPES and (declared := column.get("decltype")):
        types.append(re.split("[ (]", declared)[0])
    return next(filter(None, (sqlite3.converters.get(name.upper()) for name in types)), None)


def convert_row(
    row: Sequence[Any], converters: Sequence[Converter | None], text_factory: Converter
) -> tuple[Any, ...]:
    """`converters` has an element for each column, or none at all."""
    pairs = zip(row, converters or [None] * len(row), strict=True)
    return tuple(_convert(value, converter, text_factory) for value, converter in pairs)


def check_texts(rows: Sequence[Sequence[Any]], text_factory: Converter) -> None:
    """Refuses to give a `text_factory` bytes that may not be the stored ones.

    The server sends U+FFFD for each byte that is not UTF-8.
    """
    if not any(isinstance(value, str) and "\ufffd" in value for row in rows for value in row):
        return
    with contextlib.suppress(Exception):
        # As with `errors="replace"`.
        if text_factory(b"\xff") == text_factory("\ufffd".encode()):
            return
    raise error_from(
        "SQLITE_ERROR",
        "A text has U+FFFD, which may stand for bytes that are not UTF-8; select CAST(x AS BLOB) "
        "to get them. The statement has run, and its rows can be fetched with text_factory = str",
    )


def _convert(value: Any, converter: Converter | None, text_factory: Converter) -> Any:
    if converter is not None:
        # `sqlite3` cannot tell an empty value from NULL here.
        return None if value in (None, "", b"") else converter(_bytes_of(value))
    if isinstance(value, str) and text_factory is not str:
        return text_factory(value.encode())
    return value


def _bytes_of(value: int | float | str | bytes) -> bytes:
    """As `CAST(value AS BLOB)`."""
    if isinstance(value, float):
        value = re.sub(r"^(-?\d)e", r"\1.0e", repr(value)).replace("inf", "Inf")
    return value if isinstance(value, bytes) else str(value).encode()
