"""Reads the rows and the sequences of another database, as values for the cluster."""

import contextlib
import json
import math
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

from django.core.management import CommandError
from django.db import models, transaction
from django.db.models.functions import Cast

from ..operations import large_characters_in

Row = list[Any]

#: A step is one transaction, far below the limits on its size and time.
_STEP_ROWS_MAX = 5000
_STEP_CHARACTERS_MAX = 1_000_000
#: These many rows are in memory at once, however large they are.
_FETCHED_ROWS = 200
#: SQLite stores a decimal as a real.
_DIGITS_MAX = 15


@contextlib.contextmanager
def snapshot_of(source: Any) -> Iterator[None]:
    """All reads see one moment, so that the rows of different tables fit together."""
    with transaction.atomic(source.alias), source.cursor() as cursor:
        if source.vendor == "postgresql":
            cursor.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ READ ONLY")
        yield


def stored_fields(model: Any) -> list[Any]:
    return [field for field in model._meta.local_concrete_fields if not field.generated]


def all_rows(model: Any, alias: str) -> Any:
    """A model's own managers may hide rows."""
    return models.QuerySet(model, using=alias).order_by()


def steps_of(model: Any, source: Any, target: Any) -> Iterator[list[Row]]:
    """Yields all rows, with a value for each of `stored_fields`.

    Raises:
        CommandError: the cluster would store another value.
    """
    fields = stored_fields(model)
    # Once decoded, JSON's null is the same as SQL's.
    columns = (
        Cast(field.attname, models.TextField())
        if isinstance(field, models.JSONField)
        else field.attname
        for field in fields
    )
    step: list[Row] = []
    characters = 0
    for values in all_rows(model, source.alias).values_list(*columns).iterator(_FETCHED_ROWS):
        row = [_stored(field, value, target) for field, value in zip(fields, values, strict=True)]
        row_characters = large_characters_in(row)
        characters += row_characters
        if step and (len(step) == _STEP_ROWS_MAX or characters > _STEP_CHARACTERS_MAX):
            yield step
            step, characters = [], row_characters
        step.append(row)
    if step:
        yield step


def _stored(field: Any, value: Any, target: Any) -> Any:
    if value is None:
        return None
    if isinstance(field, models.JSONField):
        # With SQLite, an exact lookup compares the text.
        return json.dumps(json.loads(value), cls=field.encoder)
    if isinstance(value, float | Decimal) and math.isnan(value):
        raise CommandError(f"{field} has the value NaN, which SQLite cannot store")
    if isinstance(value, Decimal) and Decimal(f"{value:.{_DIGITS_MAX}g}") != value:
        raise CommandError(
            f"{field} has the value {value}, but SQLite keeps only {_DIGITS_MAX} digits of a "
            "decimal. Round it, or change the type of the field"
        )
    return field.get_db_prep_save(value, target)


def last_key_of(model: Any, source: Any) -> int:
    """The greatest key that the table has given out, also to a row that is gone."""
    table, column = model._meta.db_table, model._meta.auto_field.column
    with source.cursor() as cursor:
        if source.vendor == "sqlite":
            cursor.execute("SELECT max(seq) FROM sqlite_sequence WHERE name = %s", [table])
            return int(cursor.fetchone()[0] or 0)
        names = [source.ops.quote_name(table), column]
        cursor.execute("SELECT pg_get_serial_sequence(%s, %s)", names)
        if (sequence := cursor.fetchone()[0]) is None:
            return 0
        cursor.execute(f"SELECT last_value - (NOT is_called)::int FROM {sequence}")
        return int(cursor.fetchone()[0])
