"""Counts the orders that eight Django processes commit, with `atomic` alone and in `concurrently`.

    stockade up --temporary -- build/python/bin/python tools/bench/django_orders.py [SECONDS]

An order reads three products, and inserts itself and three lines, whose IDs Django reads back.
The two subjects take turns in slices of that many seconds. It adds three tables to the database.
"""

import multiprocessing
import os
import random
import sys
import time
from collections import Counter
from collections.abc import Callable

import django
from django.conf import settings
from django.db import connection, models, transaction

import stockadedb

PROCESS_COUNT = 8
ROUND_COUNT = 4
ITEM_COUNT = 1000
SUBJECTS = ("atomic", "concurrently")

login = {name: os.environ[f"DATABASE_{name.upper()}"] for name in ("urls", "token", "ca")}
settings.configure(DATABASES={"default": {"ENGINE": "stockadedb.django", "OPTIONS": login}})
django.setup()


class Model(models.Model):
    class Meta:
        abstract = True
        app_label = "bench"


class Item(Model):
    price = models.IntegerField()
    stock = models.IntegerField()


class Order(Model):
    total = models.IntegerField()


class Line(Model):
    order = models.ForeignKey(Order, models.CASCADE)
    item = models.ForeignKey(Item, models.CASCADE)


@transaction.atomic
def place_order(item_ids: list[int], counts: Counter[str]) -> None:
    counts["runs"] += 1
    items = Item.objects.filter(id__in=item_ids)
    order = Order.objects.create(total=sum(items.values_list("price", flat=True)))
    for item_id in item_ids:
        Line.objects.create(order=order, item_id=item_id)
    items.update(stock=models.F("stock") - 1)


def run_slice(subject: str, end: float) -> Counter[str]:
    place: Callable[[list[int], Counter[str]], None] = (
        stockadedb.concurrently(place_order) if subject == "concurrently" else place_order
    )
    counts: Counter[str] = Counter()
    while time.time() < end:
        place(random.sample(range(1, ITEM_COUNT + 1), 3), counts)
        counts["orders"] += 1
    return counts


def main(slice_seconds: float) -> None:
    with connection.schema_editor() as editor:
        for model in Item, Order, Line:
            editor.create_model(model)
    Item.objects.bulk_create(Item(price=number, stock=10**6) for number in range(ITEM_COUNT))
    connection.close()
    totals = {subject: Counter[str]() for subject in SUBJECTS}
    seconds = dict.fromkeys(SUBJECTS, 0.0)
    with multiprocessing.get_context("fork").Pool(PROCESS_COUNT) as pool:
        # The first round warms the processes up.
        for round_number in range(ROUND_COUNT + 1):
            for subject in SUBJECTS:
                start = time.time()
                jobs = [(subject, start + slice_seconds)] * PROCESS_COUNT
                counts = pool.starmap(run_slice, jobs, chunksize=1)
                if round_number > 0:
                    totals[subject] = sum(counts, totals[subject])
                    seconds[subject] += time.time() - start
    assert Line.objects.count() == 3 * Order.objects.count()
    rates = {subject: totals[subject]["orders"] / seconds[subject] for subject in SUBJECTS}
    for subject, total in totals.items():
        conflicts = total["runs"] / total["orders"] - 1
        ratio = rates[subject] / rates["atomic"]
        print(
            f"{subject:14}{rates[subject]:7.1f} orders/s {ratio:5.2f}x {conflicts:6.1%} conflicts"
        )


if __name__ == "__main__":
    main(float(sys.argv[1]) if len(sys.argv) > 1 else 3)
