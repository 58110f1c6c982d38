"""SQL for the functions on dates, times and durations that Django adds to SQLite.

Django stores a datetime as text, with up to six decimals, and a duration as microseconds. SQLite's
date functions know only milliseconds, so they get whole seconds, and the fraction goes around them.
"""

import sqlite3
from collections.abc import Callable, Mapping
from typing import Annotated

from django.db.backends.utils import split_tzname_delta

from .refusal import refusing_sql
from .zones import offset_at_local_time, offset_at_utc

#: An argument whose value must be known before the statement runs. Any other is SQL.
Constant = Annotated[str | None, "constant"]

_DAY_MICROSECONDS = 86_400_000_000
#: From 0001-01-01 to 1970-01-01. Counted from the former, no time is negative.
_EPOCH_SECONDS = 62_135_596_800

#: The format of `strftime` for each unit, and what turns its number into Django's.
_EXTRACTIONS = {
    "year": ("%Y", "{}"),
    "iso_year": ("%G", "{}"),
    "quarter": ("%m", "({} + 2) / 3"),
    "month": ("%m", "{}"),
    "week": ("%V", "{}"),
    "day": ("%d", "{}"),
    "week_day": ("%w", "{} + 1"),
    "iso_week_day": ("%u", "{}"),
    "hour": ("%H", "{}"),
    "minute": ("%M", "{}"),
    "second": ("%S", "{}"),
}
_DATE_TRUNCATIONS = {
    "year": "date({0}, 'start of year')",
    "quarter": "date({0}, 'start of month', -((strftime('%m', {0}) - 1) % 3) || ' months')",
    "month": "date({0}, 'start of month')",
    "week": "date({0}, '-6 days', 'weekday 1')",
    "day": "date({0})",
}
_TIME_FORMATS = {"hour": "%H:00:00", "minute": "%H:%M:00", "second": "%H:%M:%S"}


def _choose[T](choices: Mapping[str, T], unit: str | None) -> T:
    if unit is None or unit not in choices:
        raise sqlite3.OperationalError(f"Unsupported lookup type: {unit!r}")
    return choices[unit]


def _whole(moment: str) -> str:
    """A date or a datetime, without its fraction. Like Django, it ignores a zone's suffix."""
    return f"substr({moment}, 1, 19)"


def _fraction(text: str, position: int = 20) -> str:
    """In microseconds. `position` is that of the decimal point."""
    return f"CAST(round(('0' || substr({text}, {position}, 7)) * 1000000) AS INTEGER)"


def _decimals(microseconds: str) -> str:
    """Python omits a fraction of zero, and stored values are compared as text."""
    return f"replace(printf('.%06d', {microseconds}), '.000000', '')"


def _microseconds(moment: str) -> str:
    return f"((unixepoch({_whole(moment)}) + {_EPOCH_SECONDS}) * 1000000 + {_fraction(moment)})"


def split_zone(zone: str) -> tuple[str, int]:
    """For one such as `UTC+05:30`, its name, which may be empty, and the seconds that it adds."""
    name, sign, delta = split_tzname_delta(zone)
    hours, minutes = map(int, (delta or "0:0").split(":"))
    return name, (-1 if sign == "-" else 1) * (3600 * hours + 60 * minutes)


def _local(moment: str, zone: str | None, stored_zone: str | None) -> str:
    """The arguments of a date function for a stored datetime's whole seconds, in `zone`."""
    whole = _whole(moment)
    if zone is None or stored_zone is None or zone == stored_zone:
        return whole
    name, shift_seconds = split_zone(zone)
    offset = str(shift_seconds)
    if name and name != stored_zone:
        seconds, year = f"unixepoch({whole})", f"substr({moment}, 1, 4)"
        offset += f" - {offset_at_local_time(stored_zone, f'({seconds} + {offset})', year)}"
        offset += f" + {offset_at_utc(name, f'({seconds} + {offset})', year)}"
    return f"{whole}, ({offset}) || ' seconds'"


def _datetime_extract(unit: Constant, moment: str, zone: Constant, stored_zone: Constant) -> str:
    if unit == "microsecond":
        return _fraction(moment)
    field, result = _choose(_EXTRACTIONS, unit)
    local = _local(moment, zone, stored_zone)
    return result.format(f"CAST(strftime('{field}', {local}) AS INTEGER)")


def _date_extract(unit: Constant, date: str) -> str:
    return _datetime_extract(unit, date, None, None)


def _time_extract(unit: Constant, time: str) -> str:
    return _datetime_extract(unit, _on_first_day(time), None, None)


def _on_first_day(time: str) -> str:
    return f"('0001-01-01 ' || {time})"


def _date_trunc(unit: Constant, moment: str, zone: Constant, stored_zone: Constant) -> str:
    return _choose(_DATE_TRUNCATIONS, unit).format(_local(moment, zone, stored_zone))


def _datetime_trunc(unit: Constant, moment: str, zone: Constant, stored_zone: Constant) -> str:
    if unit in _TIME_FORMATS:
        return f"strftime('%Y-%m-%d {_TIME_FORMATS[unit]}', {_local(moment, zone, stored_zone)})"
    return f"{_date_trunc(unit, moment, zone, stored_zone)} || ' 00:00:00'"


def _time_trunc(unit: Constant, value: str, zone: Constant, stored_zone: Constant) -> str:
    """The value is a time or a datetime. Only the latter comes with a zone."""
    whole = f"substr({value}, 1, instr({value}, ':') + 5)"
    local = whole if zone is None else _local(value, zone, stored_zone)
    return f"strftime('{_choose(_TIME_FORMATS, unit)}', {local})"


def _cast_date(moment: str, zone: Constant, stored_zone: Constant) -> str:
    return _date_trunc("day", moment, zone, stored_zone)


def _cast_time(moment: str, zone: Constant, stored_zone: Constant) -> str:
    return f"time({_local(moment, zone, stored_zone)}) || {_decimals(_fraction(moment))}"


def _timestamp_diff(left: str, right: str) -> str:
    return f"{_microseconds(left)} - {_microseconds(right)}"


def _time_diff(left: str, right: str) -> str:
    return _timestamp_diff(_on_first_day(left), _on_first_day(right))


def _shift(moment: str, sign: str, duration: str) -> str:
    """As in Python, a date moves by the duration's whole days, which are rounded down."""
    day = _DAY_MICROSECONDS
    days = f"({duration} / {day} - ({duration} % {day} < 0))"
    date = f"date({_unix_seconds(f'{_microseconds(moment)} {sign} {days} * {day}')}, 'unixepoch')"
    total = f"({_microseconds(moment)} {sign} {duration})"
    whole = f"datetime({_unix_seconds(total)}, 'unixepoch')"
    datetime = f"{whole} || {_decimals(f'{total} % 1000000')}"
    overflow = refusing_sql("a date before the year 1 or after 9999")
    # Django gives NULL for a time.
    return (
        f"CASE WHEN {moment} GLOB '????-*' THEN "
        f"coalesce(iif(instr({moment}, ' '), {datetime}, {date}), {overflow}) END"
    )


def _unix_seconds(microseconds: str) -> str:
    """NULL before the year 1. SQLite gives NULL after the year 9999."""
    return f"nullif(max({microseconds}, -1), -1) / 1000000 - {_EPOCH_SECONDS}"


def _scale(left: str, operator: str, right: str, refusal: str) -> str:
    """Python's integers have no limit, and it divides them without rounding them first."""
    types = f"(typeof({left}), typeof({right}))"
    if operator == "*":
        value = f"{left} * {right}"
        is_exact = f"(typeof({value}) = 'integer' OR 'real' IN {types})"
    else:
        value = f"CAST({left} AS REAL) / {right}"
        is_exact = f"{right} <> 0 AND {left} * 1.0 = {left} AND {right} * 1.0 = {right}"
    return (
        f"CASE WHEN 'null' IN {types} THEN NULL "
        f"WHEN 'text' NOT IN {types} AND {is_exact} THEN {value} ELSE {refusal} END"
    )


def _format_dtdelta(operator: Constant, left: str, right: str) -> str:
    """Like Django's, it goes by the types of the values, and gives NULL for a sum with a float."""
    operator = _choose({sign: sign for sign in "+-*/"}, (operator or "").strip())
    refusal = refusing_sql(f"the operator {operator} for these values and durations")
    if operator in "*/":
        return _scale(left, operator, right, refusal)
    swapped = _shift(right, "+", left) if operator == "+" else refusal
    return (
        f"CASE typeof({left}) || typeof({right}) "
        f"WHEN 'textinteger' THEN {_shift(left, operator, right)} "
        f"WHEN 'integertext' THEN {swapped} "
        f"WHEN 'texttext' THEN {refusal} WHEN 'integerinteger' THEN {refusal} END"
    )


FUNCTIONS: dict[str, Callable[..., str]] = {
    "DJANGO_DATE_EXTRACT": _date_extract,
    "DJANGO_DATE_TRUNC": _date_trunc,
    "DJANGO_DATETIME_CAST_DATE": _cast_date,
    "DJANGO_DATETIME_CAST_TIME": _cast_time,
    "DJANGO_DATETIME_EXTRACT": _datetime_extract,
    "DJANGO_DATETIME_TRUNC": _datetime_trunc,
    "DJANGO_FORMAT_DTDELTA": _format_dtdelta,
    "DJANGO_TIME_DIFF": _time_diff,
    "DJANGO_TIME_EXTRACT": _time_extract,
    "DJANGO_TIME_TRUNC": _time_trunc,
    "DJANGO_TIMESTAMP_DIFF": _timestamp_diff,
}
