"""Django's functions give the values of its own backend, or NotSupportedError."""

import contextlib
import functools
import re
import zoneinfo
from datetime import UTC, date, datetime, timedelta

import pytest
from django.db import NotSupportedError, connections, models, transaction
from django.db.models import F, Q, Value, functions
from hypothesis import Phase, example, given, settings
from hypothesis import strategies as st

ALIASES = "default", "own"
#: With summer time in both hemispheres, negative, of half an hour and for Ramadan; with offsets of
#: half and quarter hours; and with a day that was skipped.
ZONES = [
    *("Europe/Berlin", "America/New_York", "America/Santiago", "America/Nuuk", "Europe/Dublin"),
    *("Australia/Lord_Howe", "Africa/Casablanca", "America/St_Johns", "Australia/Adelaide"),
    *("Asia/Kolkata", "Asia/Kathmandu", "Asia/Tehran", "Pacific/Chatham", "Pacific/Apia"),
]
UNITS = ["year", "quarter", "month", "week", "day", "hour", "minute", "second"]
FIELDS = [*UNITS, "iso_year", "week_day", "iso_week_day"]

# Shrinking a failure would take minutes.
fewer = settings(
    max_examples=settings().max_examples // 10, phases=[Phase.explicit, Phase.generate]
)
moments = st.datetimes(datetime(2, 1, 1), datetime(9998, 1, 1), timezones=st.just(UTC))
durations = st.timedeltas(timedelta(days=-300), timedelta(days=300))
integers = st.integers(-(2**63), 2**63 - 1)


def store(shop, rows):
    for alias in ALIASES:
        samples = shop.Sample.objects.using(alias)
        samples.all().delete()
        samples.bulk_create(shop.Sample(id=at, **row) for at, row in enumerate(rows, 1))


def assert_same(shop, query):
    """In a transaction, the server has other date functions. `repr` also compares the types."""
    ours, own = (shop.Sample.objects.using(alias).order_by("id") for alias in ALIASES)
    expected = [repr(row) for row in query(own)]
    for block in contextlib.nullcontext(), transaction.atomic():
        with block:
            assert [repr(row) for row in query(ours)] == expected


def assert_same_values(shop, *expressions):
    named = {f"value{at}": expression for at, expression in enumerate(expressions)}
    assert_same(shop, lambda samples: samples.values("id", **named))


@functools.cache
def transitions(zone, year):
    """Also New Year, where the rules of one year meet those of the next."""
    found = [start := datetime(year, 1, 1, tzinfo=UTC)]
    for day in range(365):
        early, step = start + timedelta(day), 86_400
        offset = early.astimezone(zone).utcoffset()
        if (early + timedelta(1)).astimezone(zone).utcoffset() != offset:
            while step > 1:
                step = (step + 1) // 2
                if (early + timedelta(0, step)).astimezone(zone).utcoffset() == offset:
                    early += timedelta(0, step)
            found.append(early + timedelta(0, 1))
    return found


def around_transitions(zone, years, distance):
    distances = [timedelta(0), timedelta(microseconds=-1), distance]
    return [at + away for year in years for at in transitions(zone, year) for away in distances]


years = st.lists(st.integers(1880, 2140) | st.integers(2, 9998), min_size=3, max_size=5)
distances = st.timedeltas(timedelta(hours=-26), timedelta(hours=26))


@pytest.mark.parametrize("name", ZONES)
@fewer
@given(years=years, distance=distances)
@example(years=[1945, 1996, 2007, 2011, 2026, 2087, 9998], distance=timedelta(minutes=-30))
def test_dates_around_the_transitions_of_a_zone(shop, name, years, distance):
    zone = zoneinfo.ZoneInfo(name)
    store(shop, [{}, *({"moment": one} for one in around_transitions(zone, years, distance))])
    assert_same_values(
        shop,
        *(functions.Extract("moment", field, tzinfo=zone) for field in FIELDS),
        *(functions.Trunc("moment", unit, tzinfo=zone) for unit in UNITS),
        functions.Trunc("moment", "week", models.DateField(), tzinfo=zone),
        functions.Trunc("moment", "minute", models.TimeField(), tzinfo=zone),
        functions.TruncDate("moment", tzinfo=zone),
        functions.TruncTime("moment", tzinfo=zone),
    )


@pytest.mark.parametrize("stored", ["America/St_Johns", "Australia/Lord_Howe"])
@fewer
@given(years=years, distance=distances)
def test_times_that_are_stored_in_a_zone(shop, stored, years, distance):
    zone = zoneinfo.ZoneInfo(stored)
    instants = around_transitions(zone, years, distance)
    # With the offset of the day before, some are times that the clocks have skipped.
    clocks = [one + (one - timedelta(1)).astimezone(zone).utcoffset() for one in instants]
    store(shop, [{"moment": one} for one in clocks])
    names = [stored, "UTC", "Europe/Berlin", "UTC+05:30", "-03:30"]
    call = functools.partial(models.Func, function="django_datetime_cast_time")
    text = models.TextField()
    assert_same_values(
        shop, *(call("moment", Value(name), Value(stored), output_field=text) for name in names)
    )


@fewer
@given(st.lists(st.tuples(moments, st.times(), durations), min_size=5), durations)
@example(
    [
        (
            datetime(2020, 12, 31, 23, 59, 59, 999_999, UTC),
            datetime.max.time(),
            timedelta(0, 0, 1),
        )
    ],
    timedelta(0, 0, -1),
)
def test_durations_and_plain_dates(shop, rows, step):
    store(
        shop,
        [{}, *({"moment": m, "day": m.date(), "time": t, "duration": d} for m, t, d in rows)],
    )
    text, first = models.TextField(), shop.Sample.objects.filter(id=2)
    sums = [F("moment") + F("duration"), step + F("moment"), F("moment") - step + step - step]
    sums += [F("day") + F("duration"), F("day") - F("duration"), F("time") + step]
    assert_same_values(
        shop,
        # Comparisons use the text.
        *(functions.Cast(one, text) for one in sums),
        F("moment") - models.Subquery(first.values("moment")),
        F("day") - date(2000, 2, 29),
        F("time") - models.Subquery(first.values("time")),
        models.ExpressionWrapper(F("duration") * 3, models.DurationField()),
        models.ExpressionWrapper(F("duration") / 7, models.DurationField()),
        functions.TruncWeek(F("moment") + F("duration")),
        *(functions.Extract("day", field) for field in FIELDS if field not in UNITS[5:]),
        *(functions.Trunc("day", unit) for unit in UNITS[:5]),
        *(one("time", unit) for unit in UNITS[5:] for one in (functions.Trunc, functions.Extract)),
    )
    latest = functions.TruncDate(models.Max("moment") + step)
    assert_same(shop, lambda samples: samples.values("day").annotate(latest=latest).order_by("day"))


texts = st.none() | st.text(st.characters(codec="utf-8", exclude_characters="\0"), max_size=6)


@fewer
@given(st.lists(st.tuples(texts, texts, st.none() | st.integers(-8, 12), integers), min_size=20))
def test_text_and_numbers(shop, rows):
    store(shop, [{"text": t, "fill": f, "integer": n, "real": r | 1} for t, f, n, r in rows])
    text = {"output_field": models.TextField()}
    assert_same_values(
        shop,
        functions.LPad("text", F("integer"), F("fill"), **text),
        functions.RPad("text", F("integer"), F("fill"), **text),
        functions.Repeat("text", F("integer")),
        functions.Reverse(functions.Repeat(functions.Reverse("text"), 2)),
        F("integer").bitxor(rows[0][3]),
        functions.Sign("real"),
        functions.Sign(functions.Cot("real")),
    )
    long = functions.Repeat(functions.Repeat(Value("a"), 1), 1)
    padded = functions.LPad(functions.LPad(long, 1), models.Count("*"), **text)
    assert_same(shop, lambda samples: samples.aggregate(padded=padded).values())


@fewer
@given(st.sampled_from([0, 10**9, 2**62]), st.lists(st.integers(-1000, 1000), min_size=4))
@example(2**62, [0, 1, 2, 4])
def test_statistics_of_values_that_are_close_together(shop, center, offsets):
    store(
        shop,
        [
            {"integer": center + n, "real": center + n / 7, "duration": timedelta(at % 2)}
            for at, n in enumerate(offsets)
        ],
    )
    aggregates = [
        function(column, sample=sample, filter=condition)
        for function in (models.StdDev, models.Variance)
        for column in ("integer", "real", Value(3))
        for sample, condition in ((True, None), (False, Q(id__gt=2)), (False, Q(id=0)))
    ]
    if hasattr(models, "BitXor"):
        aggregates += [one("integer") for one in (models.BitAnd, models.BitOr, models.BitXor)]
    named = {f"value{at}": one for at, one in enumerate(aggregates)}
    ours, own = (
        shop.Sample.objects.using(alias).values("duration").annotate(**named).values_list(*named)
        for alias in ALIASES
    )
    expected = [
        tuple(pytest.approx(one, rel=1e-9, abs=0) if isinstance(one, float) else one for one in row)
        for row in own.order_by("duration")
    ]
    assert list(ours.order_by("duration")) == expected


def test_statistics_skip_null(shop):
    store(shop, [{"integer": 1}, {}, {"integer": 5}])
    statistics = {"a": models.StdDev("integer"), "b": models.Variance("real")}
    assert shop.Sample.objects.aggregate(**statistics) == {"a": 2, "b": None}


PATTERNS = [
    *(r"^\w+$", r"\d", r"\s", r"\W$", r"[^\d\s]", r"^[a-z]+\Z", "^.$", "(?s)^.$", "(?m)^b$", "^$"),
    *("a{,2}b", "^(a|é)*?$", r"\bé\b", "i", "k", "ß", "[^i]", r"(?a)\w\b", "(?a:k)", "(?-i:A)b"),
    *(r"[\]-]", "['%?]"),
]
SUBJECTS = [
    None,
    "",
    *"aAéÉ٣\n\x1c\xa0\u0130\u0131\u212aẞ]'😀",
    "ab\n",
    "a\nb",
    "Ab",
    "éé",
    "x é.",
    "aaab",
]


@pytest.mark.parametrize("lookup", ["text__regex", "text__iregex"])
def test_regular_expressions(shop, lookup):
    store(shop, [{"text": subject} for subject in SUBJECTS])
    assert_same_values(shop, *(Q(**{lookup: pattern}) for pattern in PATTERNS))


@pytest.mark.parametrize(
    "expression",
    [
        functions.MD5("text"),
        functions.Reverse("text"),
        functions.Reverse(models.Max("fill")),
        functions.Repeat("fill", functions.Cast(functions.Random(), models.IntegerField())),
        F("moment") + timedelta(days=3_000_000),
        F("moment") - timedelta(days=730_200),
        models.ExpressionWrapper(F("duration") * 2**40, models.DurationField()),
        models.Window(models.StdDev("id")),
        *(Q(fill__regex=one) for one in (r"(a)\1", "a(?=b)", "a$\n", r".\b.", F("text"))),
    ],
    ids=lambda expression: re.sub(r"\W+", "_", str(expression)),
)
def test_what_cannot_be_exact_is_refused(shop, expression):
    moment = datetime(2000, 1, 1, tzinfo=UTC)
    store(shop, [{"text": "a\0b", "fill": "a", "moment": moment, "duration": timedelta(1)}])
    with pytest.raises(NotSupportedError, match="compute it in Python"):
        list(shop.Sample.objects.values(value=expression))


def test_random_values_differ_between_rows(shop):
    store(shop, [{}] * 50)
    values = shop.Sample.objects.order_by("?").values_list(functions.Random(), flat=True)
    assert len(set(values)) == 50 and all(0 <= value < 1 for value in values)


def test_raw_sql_keeps_its_parameters_literals_and_comments(shop):
    store(shop, [{"text": "ab"}])
    sql = "SELECT lpad(%s, 3, '%%'), 'md5(?)' /* ? rand() */, text REGEXP %s, %s FROM shop_sample"
    with connections["default"].cursor() as cursor:
        cursor.executemany("UPDATE shop_sample SET text = repeat(%s, %s)", [("b", 1), ("é", 2)])
        assert cursor.execute(sql, ["x", r"\w", 7]).fetchall() == [("%%x", "md5(?)", 1, 7)]
        named = sql.replace("%s", "%({})s").format("a", "b", "a")
        assert cursor.execute(named, {"a": "x", "b": "^a"}).fetchall() == [
            ("%%x", "md5(?)", 0, "x")
        ]


def test_now_advances_during_a_transaction(shop):
    store(shop, [{}])
    with transaction.atomic():
        shop.Sample.objects.update(text="begun")
        before = datetime.now(UTC)
        shop.Sample.objects.update(moment=functions.Now())
    stored = shop.Sample.objects.get().moment
    assert before - timedelta(milliseconds=1) < stored <= datetime.now(UTC)
