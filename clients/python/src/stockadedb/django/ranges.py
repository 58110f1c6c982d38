"""Turns a condition on a truncated date, such as `at__date__lt`, into a range of its column.

A range can use the column's index, and calls no function. Only where a zone's offset changes near
a bound, the rows that could be on either side of it still get the call.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal

from .dates import split_zone
from .zones import offsets_near

#: Whether the result of each has a time.
FUNCTIONS = {
    "DJANGO_DATE_TRUNC": False,
    "DJANGO_DATETIME_CAST_DATE": False,
    "DJANGO_DATETIME_TRUNC": True,
}

_MONTHS = {"year": 12, "quarter": 3, "month": 1}
#: `datetime.min` is a Monday.
_SECONDS = {"week": 7 * 86_400, "day": 86_400, "hour": 3600, "minute": 60, "second": 1}
#: SQLite allows fewer than 1,000 ORs in a row.
_RANGES_MAX = 400

#: Returns the SQL for a value.
Bind = Callable[[str], str]


@dataclass(frozen=True)
class Truncation:
    #: The SQL of the function's call.
    call: str
    column: str
    unit: str
    zone: str | None
    stored_zone: str | None
    has_time: bool

    def compared(self, operator: str, values: Sequence[object], bind: Bind) -> str | None:
        """None if a value is not written like the function's results, or is at the end of time."""
        if len(values) > _RANGES_MAX:
            return None
        try:
            periods = [self._period_at(value) for value in values]
            if operator in ("=", "IN", "BETWEEN"):
                spans = [(periods[0][0], periods[1][1])] if operator == "BETWEEN" else periods
                conditions = (
                    f"{self._bound('>=', start, bind)} AND {self._bound('<', end, bind)}"
                    for start, end in spans
                )
                return f"({' OR '.join(conditions)})"
            [(start, end)] = periods
            local = start if operator in ("<", ">=") else end
            return f"({self._bound('<' if operator[0] == '<' else '>=', local, bind)})"
        except ValueError, OverflowError:
            return None

    def _period_at(self, value: object) -> tuple[datetime, datetime]:
        """The first local time whose truncation reaches the value, and the first beyond it."""
        moment = datetime.fromisoformat(str(value)).replace(tzinfo=None)
        if self._text(moment) != value:
            raise ValueError(value)
        if months := _MONTHS.get(self.unit):
            first = (moment.year * 12 + moment.month - 1) // months * months
            start, end = (datetime(one // 12, one % 12 + 1, 1) for one in (first, first + months))
        else:
            length = timedelta(seconds=_SECONDS[self.unit])
            start = moment - (moment - datetime.min) % length
            end = start + length
        return (start if start == moment else end), end

    def _bound(self, operator: Literal["<", ">="], local: datetime, bind: Bind) -> str:
        """Rows between the possible bound and the certain one still get the call."""
        early, late = self._stored(local)
        possible, certain = (early, late) if operator == ">=" else (late, early)
        sql = f"{self.column} {operator} {bind(possible)}"
        if early == late:
            return sql
        exact = f"{self.call} {operator} {bind(self._text(local))}"
        return f"{sql} AND ({self.column} {operator} {bind(certain)} OR {exact})"

    def _stored(self, local: datetime) -> tuple[str, str]:
        """Stored values below the first are before the local time, and none from the second on."""
        moments = [local]
        if self.zone is not None and self.stored_zone is not None and self.zone != self.stored_zone:
            name, shift_seconds = split_zone(self.zone)
            if name and name != self.stored_zone:
                moments = [
                    local - offset + stored_offset
                    for offset in set(offsets_near(name, local))
                    for stored_offset in set(offsets_near(self.stored_zone, local))
                ]
            moments = [moment - timedelta(seconds=shift_seconds) for moment in moments]
        # Without its time, midnight is also a bound for a column of dates.
        early, late = (str(one(moments)).removesuffix(" 00:00:00") for one in (min, max))
        return early, late

    def _text(self, moment: datetime) -> str:
        return str(moment if self.has_time else moment.date())
