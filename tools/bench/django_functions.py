"""Times each function that the backend for Django translates, beside Django's own for SQLite.

    stockade up --temporary -- build/python/bin/python tools/bench/django_functions.py [PATTERN]

It adds the tables of the Python client's test project to the database. Each query returns one row,
so that the time is that of the function. The subjects take turns, and the best of a few counts.
"""

import contextlib
import os
import random
import re
import sys
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import django
from django.core.management import call_command
from django.db import OperationalError, connections, models, transaction
from django.db.models import F, Q, Value, functions

ROW_COUNTS = 1000, 100_000
ROUND_COUNT = int(os.environ.get("ROUNDS", 3))
#: The alias of each, and what surrounds its query.
SUBJECTS = {
    "SQLite": ("own", contextlib.nullcontext),
    "read": ("default", contextlib.nullcontext),
    "transaction": ("default", transaction.atomic),
}
START = datetime(2021, 1, 1, tzinfo=UTC)


def scalars():
    text, duration = {"output_field": models.TextField()}, models.DurationField()
    for zone in "UTC", "Europe/Berlin", "Africa/Casablanca":
        at = {"expression": "moment", "tzinfo": ZoneInfo(zone)}
        for name in "ExtractYear", "ExtractWeek", "TruncQuarter", "TruncHour", "TruncDate":
            yield f"{name}, {zone}", getattr(functions, name)(**at)
        yield f"TruncTime, {zone}", functions.TruncTime(**at)
    yield "ExtractMonth of a date", functions.ExtractMonth("day")
    yield "TruncWeek of a date", functions.TruncWeek("day")
    yield "ExtractHour of a time", functions.ExtractHour("time")
    yield "TruncMinute of a time", functions.TruncMinute("time")
    yield "datetime - datetime", F("moment") - START
    yield "time - time", F("time") - Value(START.time())
    yield "datetime + duration", F("moment") + F("duration")
    yield "date + duration", F("day") + F("duration")
    yield "duration * 3", models.ExpressionWrapper(F("duration") * 3, duration)
    yield "duration / 7", models.ExpressionWrapper(F("duration") / 7, duration)
    yield "bitxor", F("integer").bitxor(F("id"))
    yield "Cot", functions.Cot("real")
    yield "LPad", functions.LPad("text", 30, **text)
    yield "RPad", functions.RPad("text", 30, **text)
    yield "Repeat", functions.Repeat("text", 3)
    yield "Reverse", functions.Reverse("text")
    yield "Random", functions.Random()
    if hasattr(functions, "UUID4"):
        yield "UUID4", functions.UUID4()


def queries():
    """Each takes a queryset."""
    for name, value in scalars():
        yield name, lambda rows, value=value: rows.aggregate(n=models.Count(value))
    conditions = {
        "regex": Q(text__regex=r"^\w+ \d*7$"),
        "iregex": Q(text__iregex="PRODUCT 1"),
        "__date__lt": Q(moment__date__lt="2023-06-01"),
    }
    for name, condition in conditions.items():
        yield name, lambda rows, condition=condition: rows.filter(condition).count()
    for name in "StdDev", "Variance", "AnyValue", "BitAnd", "BitOr", "BitXor":
        if function := getattr(models, name, None):
            value = function("real" if name == "StdDev" else "integer")
            yield name, lambda rows, value=value: rows.aggregate(n=value)
            yield f"{name}, in groups", lambda rows, value=value: in_groups(rows, value)


def in_groups(rows, value):
    return rows.values("day").annotate(value=value).aggregate(n=models.Count("value"))


def fill(model, count):
    draw, rows = random.Random(1), []
    for key in range(1, count + 1):
        moment = START + timedelta(draw.uniform(0, 5 * 365))
        times = moment.replace(tzinfo=None), moment.date(), moment.time()
        numbers = draw.randrange(10**12), draw.randrange(10**6), draw.random()
        rows.append((key, *map(str, times), f"product {key}", *numbers))
    columns = "id, moment, day, time, text, duration, integer, real"
    for alias in "own", "default":
        model.objects.using(alias).all().delete()
        for start in range(0, count, 4000):
            part = rows[start : start + 4000]
            values = ", ".join([f"({', '.join(['%s'] * 8)})"] * len(part))
            sql = f"INSERT INTO shop_sample ({columns}) VALUES {values}"
            connections[alias].cursor().execute(sql, [value for row in part for value in row])


def milliseconds_of(query, rows, block):
    start = time.perf_counter()
    try:
        with block():
            query(rows)
    except OperationalError as error:
        print(error, file=sys.stderr)
        return float("inf")
    return 1000 * (time.perf_counter() - start)


def main(pattern=""):
    sys.path.append(str(Path(__file__).absolute().parents[2] / "clients/python/tests"))
    os.environ["DJANGO_SETTINGS_MODULE"] = "shop.settings"
    django.setup()
    from shop.models import Sample

    for alias in "own", "default":
        call_command("migrate", "shop", database=alias, verbosity=0)
    for count in ROW_COUNTS:
        fill(Sample, count)
        print(f"{f'{count:,} rows, ms':34}", *(f"{subject:>16}" for subject in SUBJECTS))
        for name, query in queries():
            if not re.search(pattern, name):
                continue
            rounds = [
                [
                    milliseconds_of(query, Sample.objects.using(alias), block)
                    for alias, block in SUBJECTS.values()
                ]
                for _ in range(ROUND_COUNT)
            ]
            best = [min(times) for times in zip(*rounds, strict=True)]
            print(f"{name:34}", *(f"{one:9.1f} {one / best[0]:5.1f}x" for one in best), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
