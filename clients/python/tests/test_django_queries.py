"""Queries that are large, or over many rows, give what Django's own backend gives."""

import sqlite3
import uuid
import zoneinfo
from datetime import UTC, date, datetime, timedelta

import pytest
from django.db import NotSupportedError, OperationalError, connection, connections, models
from django.db.models import Q, functions
from django.test.utils import isolate_apps
from django.utils import timezone
from test_django_values import ZONES, assert_same, assert_same_values, store, transitions

from stockadedb.django.translation import translate

COMPARISONS = "exact", "lt", "lte", "gt", "gte"


def steps_of(sql, row_count):
    """The hundreds of instructions that SQLite runs for the translation, which no clock affects."""
    local, steps = sqlite3.connect(":memory:"), []
    local.execute("CREATE TABLE t (v)")
    local.executemany("INSERT INTO t VALUES (?)", zip(range(row_count)))
    local.set_progress_handler(lambda: steps.append(1), 100)
    local.execute(*translate(sql, ())).fetchall()
    local.close()
    return len(steps)


@pytest.mark.parametrize("groups", ["", "GROUP BY v % 2"])
def test_statistics_take_linear_time(groups):
    sql = f"SELECT STDDEV_POP(v) FROM t {groups}"
    assert steps_of(sql, 200) < 2.2 * steps_of(sql, 100)


def test_statistics_beside_a_window_are_refused_and_around_one_computed(shop):
    store(shop, [{"integer": number**2, "text": str(number % 2)} for number in range(6)])
    spread, rank = models.Variance("integer"), models.Window(functions.Rank(), order_by="text")

    def groups(samples):
        return samples.values("text").order_by("text")

    ranked = groups(shop.Sample.objects).annotate(count=models.Count("*"), rank=rank)
    for query in ranked.annotate(spread=spread), ranked.alias(v=spread).order_by("v"):
        with pytest.raises(NotSupportedError, match="beside a window"):
            list(query)
    by_spread = models.Window(functions.Rank(), order_by=spread.desc())
    assert_same(shop, lambda rows: groups(rows).annotate(n=models.Count("*"), rank=by_spread))
    assert_same(shop, lambda rows: groups(rows).alias(v=spread).filter(v__gt=50).annotate(r=rank))
    assert_same(shop, lambda rows: rows.annotate(r=rank).aggregate(v=models.Variance("r")).items())


@pytest.mark.parametrize("name", [*ZONES, "America/Sao_Paulo", "UTC"])
def test_conditions_on_dates_around_the_transitions_of_a_zone(shop, name):
    zone = zoneinfo.ZoneInfo(name)
    instants = transitions(zone, 2010) + transitions(zone, 2011)[-1:]
    days = {one.astimezone(zone).date() for one in instants}
    instants += [datetime(day.year, day.month, day.day, tzinfo=zone) for day in days]
    minutes = [timedelta(minutes=count) for count in (-61, -30, -1e-7, 0, 30, 59, 60)]
    moments = [one.astimezone(UTC) + away for one in instants for away in minutes]
    store(shop, [{}, *({"moment": moment} for moment in moments)])
    conditions = [Q(**{f"moment__date__{how}": day}) for day in days for how in COMPARISONS]
    conditions += [~Q(moment__date__in=days), Q(moment__date__range=(min(days), max(days)))]
    hour = functions.TruncHour("moment", tzinfo=zone)
    conditions += [
        lookup(hour, one.astimezone(zone).replace(minute=0, tzinfo=UTC))
        for one in instants
        for lookup in (models.lookups.Exact, models.lookups.LessThan)
    ]
    with timezone.override(zone):
        assert_same_values(shop, *conditions)


@pytest.mark.parametrize("unit", ["year", "quarter", "month", "week", "day"])
def test_conditions_on_truncated_dates(shop, unit):
    days = [date(2023, 12, 31) + timedelta(count) for count in (-92, -1, 0, 1, 2, 8, 32, 92, 367)]
    store(shop, [{}, *({"day": day} for day in days)])
    value = functions.Trunc("day", unit, models.DateField())
    lookups = [models.DateField().get_lookup(how) for how in COMPARISONS]
    bounds = [date(2024, 1, 1), date(2024, 1, 2), date.min, date.max]
    assert_same_values(shop, *(lookup(value, day) for lookup in lookups for day in bounds))


@pytest.mark.parametrize(
    "condition",
    [
        "django_datetime_cast_date(moment, 'UTC', 'Europe/Berlin') = '2021-03-28'",
        "django_datetime_cast_date(moment, 'UTC+05:30', 'UTC') > '2021-03-27'",
        "django_datetime_cast_date(moment, NULL, NULL) < '2021-03-28' || 'x'",
        "django_datetime_cast_date(moment, NULL, NULL) <= '20210327'",
        "django_datetime_cast_date(moment, NULL, NULL) <> '2021-03-28'",
        "'x' || django_datetime_cast_date(moment, NULL, NULL) < '2021-03-28'",
        "1 BETWEEN 0 AND django_datetime_cast_date(moment, NULL, NULL) = '2021-03-28'",
    ],
)
def test_raw_conditions_on_dates(shop, condition):
    start = datetime(2021, 3, 27, 18, tzinfo=UTC)
    store(shop, [{"moment": start + timedelta(hours=count / 2)} for count in range(70)])
    assert_same_values(shop, models.expressions.RawSQL(condition, [], models.IntegerField()))


def test_a_condition_on_a_date_uses_the_index_of_its_column(shop):
    with connection.cursor() as cursor:
        cursor.execute("CREATE INDEX sample_moment ON shop_sample (moment)")
    day = date(2021, 3, 28)
    for how, value in ("lt", day), ("exact", day), ("range", (day, day)):
        plan = shop.Sample.objects.filter(**{f"moment__date__{how}": value}).explain()
        assert "SEARCH shop_sample USING INDEX sample_moment" in plan


def test_large_rows_are_sent_in_several_requests(shop):
    store(shop, [])
    samples = shop.Sample.objects
    samples.bulk_create(shop.Sample(text="x" * 2000) for _ in range(5000))
    rows = [
        shop.Sample(id=one, fill="é" * 200_000) for one in samples.values_list("id", flat=True)[:8]
    ]
    assert samples.bulk_update(rows, ["fill"]) == 8
    assert samples.count() == 5000


def test_a_list_may_have_more_keys_than_a_statement_parameters(shop):
    store(shop, [{"text": text, "real": 0.5} for text in ("7", "é'\"", "a\0b", "a", "IN (?, ?)")])
    numbers = range(2, 40_002)
    assert_same(shop, lambda rows: rows.filter(real=0.5, id__in=numbers, text__lt="b").values("id"))
    assert_same(shop, lambda rows: rows.exclude(text__in=[*numbers, "é'\"", "a\0b"]).values("id"))
    sql = f"SELECT id, 'IN (?, ?)' FROM shop_sample WHERE text IN ({', '.join(['%s'] * 40_000)})"
    assert connection.cursor().execute(sql, list(numbers)).fetchall() == [(1, "IN (?, ?)")]
    with pytest.raises(OperationalError, match="has 40,000, and the limit is 32,766"):
        shop.Sample.objects.filter(real__in=numbers).count()


@isolate_apps("shop")
def test_many_rows_with_a_composite_key_are_updated(shop):
    class Cell(models.Model):
        pk = models.CompositePrimaryKey("x", "y")
        x, y, value = models.IntegerField(), models.IntegerField(), models.IntegerField()

        class Meta:
            app_label = "shop"

    with connections["default"].schema_editor() as editor:
        editor.create_model(Cell)
    Cell.objects.bulk_create(Cell(x=x, y=1, value=0) for x in range(1200))
    Cell.objects.bulk_update([Cell(x=x, y=1, value=x) for x in range(1200)], ["value"])
    assert Cell.objects.filter(value=models.F("x")).count() == 1200


def test_a_long_text_is_reversed(shop):
    store(
        shop, [{"text": "aé😀bc" * 9}, *({"text": "0123456789abcdefg"[:n]} for n in (15, 16, 17))]
    )
    assert_same_values(shop, functions.Reverse("text"))


def test_a_worker_of_xdist_keeps_its_database_in_memory(shop, monkeypatch):
    for name, is_in_memory in ("test__gw0", True), ("kept.sqlite3_gw0", False):
        monkeypatch.setitem(connection.settings_dict, "TEST", {"NAME": name})
        assert ("mode=memory" in connection.creation._get_test_db_name()) == is_in_memory


def test_uuids_have_their_version_and_differ(shop):
    store(shop, [{}] * 50)
    rows = connection.cursor().execute("SELECT UUIDV4() FROM shop_sample").fetchall()
    assert len(set(rows)) == 50
    assert all(uuid.UUID(text, version=4).hex == text for (text,) in rows)
