"""Compiles the offset of a time zone to SQL, from the application's `zoneinfo`.

The server has no database of zones, because replicas must agree whatever their machines have.
A zone is a table of past changes, and then either a constant or two changes in each year.
All times here are seconds since 1970.
"""

import bisect
import functools
import itertools
import zoneinfo
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from .refusal import not_supported

_DAY = 86_400
_EPOCH = datetime(1970, 1, 1)
#: No zone changes before this year, or twice in one day.
_FIRST_YEAR = 1840
#: The database lists changes up to 2087. These later years have each of the 14 calendars.
_REGULAR_YEARS = range(2101, 2129)
#: These stand for the SQL of the time, and of its year. Near New Year, that may be either year.
_TIME, _YEAR = "{0}", "{1}"


class _Change(NamedTuple):
    time: int
    #: In force from then on.
    offset: int


class _Rule(NamedTuple):
    """A change in each year, on the first such weekday from a date on."""

    month: int
    day: int
    #: Sunday is 0.
    weekday: int
    second_of_day: int
    offset: int

    def change_in(self, year: int) -> _Change:
        earliest = datetime(year, self.month, self.day)
        days = (self.weekday - earliest.isoweekday()) % 7
        return _Change(_seconds(earliest) + days * _DAY + self.second_of_day, self.offset)

    def sql(self) -> str:
        """When it occurs in the year. It calls no date function, because those are slow in writes.

        Days are counted as by `toordinal`, so that Sundays are the multiples of 7.
        """
        before_march = self.month < 3
        years = f"({_YEAR} - 1)" if before_march else _YEAR
        days = f"{years} * 1461 / 4 - {years} / 100 + {years} / 400"
        # By that formula, 400 years have 146,097 days.
        rest = datetime(400 + before_march, self.month, self.day).toordinal() - 146_097
        weeks = f"({days} + {rest - self.weekday + 6}) / 7"
        start = (self.weekday - _EPOCH.toordinal()) * _DAY + self.second_of_day
        return f"{weeks} * {7 * _DAY} - {-start}"


def offset_at_utc(zone: str, time_sql: str, year_sql: str) -> str:
    return _template(zone, is_local=False).format(time_sql, year_sql)


def offset_at_local_time(zone: str, time_sql: str, year_sql: str) -> str:
    """A time that is repeated or skipped has the offset from before the change."""
    return _template(zone, is_local=True).format(time_sql, year_sql)


def offsets_near(zone: str, moment: datetime) -> list[timedelta]:
    """Those that are in force at any instant which clocks somewhere show as `moment`."""
    instants = (moment.replace(tzinfo=UTC) + timedelta(days) for days in range(-2, 3))
    return [one.astimezone(zoneinfo.ZoneInfo(zone)).utcoffset() or timedelta() for one in instants]


@functools.cache
def _template(name: str, *, is_local: bool) -> str:
    if name == "UTC":
        return "0"
    zone = zoneinfo.ZoneInfo(name)
    epoch = _EPOCH.replace(tzinfo=zone if is_local else UTC)

    def offset_at(time: int) -> int:
        offset = (epoch + timedelta(0, time)).astimezone(zone).utcoffset()
        return int(offset.total_seconds()) if offset else 0

    start = _year_start(_FIRST_YEAR)
    changes = _changes(offset_at, start, _year_start(_REGULAR_YEARS.stop))
    regular = [change for change in changes if change.time >= _year_start(_REGULAR_YEARS.start)]
    if not regular:
        return _table_sql(offset_at(start), changes)
    first, second = _rule_from(regular[0::2]), _rule_from(regular[1::2])
    for year in reversed(range(_FIRST_YEAR, _REGULAR_YEARS.stop)):
        past = [change for change in changes if change.time < _year_start(year)]
        is_regular = changes[len(past) :] == [first.change_in(year), second.change_in(year)]
        if not is_regular or offset_at(_year_start(year)) != second.offset:
            break
        changes = past
    if year in _REGULAR_YEARS:
        raise not_supported(f"the rules of the time zone {name}")
    return (
        f"CASE WHEN {_TIME} < {_year_start(year + 1)} THEN {_table_sql(offset_at(start), changes)} "
        f"WHEN {_TIME} BETWEEN {first.sql()} AND {second.sql()} - 1 THEN {first.offset} "
        f"ELSE {second.offset} END"
    )


def _changes(offset_at: Callable[[int], int], start: int, end: int) -> list[_Change]:
    """`zoneinfo` does not list them, so this looks at each day. That takes about 0.1 s."""
    changes, offset = [], offset_at(start)
    for time in range(start, end, _DAY):
        if (following := offset_at(time + _DAY)) != offset:
            day = range(time, time + _DAY + 1)
            at = bisect.bisect_left(day, True, key=lambda one: offset_at(one) == following)
            changes.append(_Change(day[at], following))
            offset = following
    return changes


def _rule_from(changes: Sequence[_Change]) -> _Rule:
    moments = (_EPOCH + timedelta(0, change.time) for change in changes)
    earliest = min(moments, key=lambda moment: (moment.month, moment.day))
    time, offset = changes[0]
    return _Rule(earliest.month, earliest.day, earliest.isoweekday() % 7, time % _DAY, offset)


def _table_sql(first_offset: int, changes: Sequence[_Change]) -> str:
    """Looks the time up with two copies of its SQL, where a list of comparisons needs hundreds.

    Time is cut into periods that have at most one change. A string has a letter for the offset at
    the start of each. A time after its period's change is moved into the next period.
    """
    if not changes:
        return f"({first_offset})"
    times = [change.time for change in changes]
    width = min((late - early for early, late in itertools.pairwise(times)), default=_DAY)
    start = times[0] - width
    last = -((start - times[-1]) // width)
    offsets = [first_offset, *(change.offset for change in changes)]
    letters = {offset: chr(ord("a") + at) for at, offset in enumerate(dict.fromkeys(offsets))}
    periods = "".join(
        letters[offsets[bisect.bisect_right(times, start + period * width)]]
        for period in range(last + 1)
    )
    elapsed = f"max({_TIME} - ({start}), 0)"
    moves = " ".join(
        f"WHEN {(time - start) // width} THEN {(start - time) % width}" for time in times
    )
    period = f"min(({elapsed} + CASE {elapsed} / {width} {moves} ELSE 0 END) / {width}, {last})"
    results = " ".join(f"WHEN '{letter}' THEN {offset}" for offset, letter in letters.items())
    return f"CASE substr('{periods}', {period} + 1, 1) {results} END"


def _seconds(moment: datetime) -> int:
    return int((moment - _EPOCH).total_seconds())


def _year_start(year: int) -> int:
    return _seconds(datetime(year, 1, 1))
