"""Measures stockadedb, or psycopg if it gets PostgreSQL's URL. clients.ts sends the jobs."""

import functools
import json
import os
import random
import sys
import time
from pathlib import Path

import django
from django.conf import settings
from django.db import connection, models

ROWS, LOADED_ROWS = 100_000, 10_000

if "POSTGRES_URL" in os.environ:
    import psycopg

    placeholder = "%s"
    db = psycopg.connect(os.environ["POSTGRES_URL"])
    # Like `sqlite3`, this one begins no transaction for a read.
    reader = psycopg.connect(os.environ["POSTGRES_URL"], autocommit=True)
else:
    import stockadedb

    placeholder = "?"
    login = {name: os.environ[f"DATABASE_{name.upper()}"] for name in ("urls", "token", "ca")}
    db = reader = stockadedb.connect(**login)


def native(sql):
    return sql.replace("?", placeholder)


def commit(*statements):
    for sql in statements:
        db.execute(sql)
    db.commit()


def fill(table, count):
    return f"""INSERT INTO {table}
        WITH RECURSIVE n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i + 1 < {count})
        SELECT i, 'name ' || i, i * 0.5 FROM n"""


def read():
    sql = native("SELECT * FROM rates_item WHERE id = ?")
    reader.execute(sql, [random.randrange(ROWS)]).fetchone()


def transaction():
    for _ in range(2):
        key = [random.randrange(ROWS)]
        db.execute(native("UPDATE rates_item SET price = price + 1 WHERE id = ?"), key)
        db.execute(native("SELECT price FROM rates_item WHERE id = ?"), key).fetchone()
    db.execute(native("INSERT INTO rates_sale VALUES (?)"), key)
    db.commit()


def load(sql):
    rows = ((f"item {key}", key * 0.25, key) for key in range(LOADED_ROWS))
    db.cursor().executemany(native(sql), rows)
    db.commit()


def fetch(count, sql, *values):
    assert len(reader.execute(native(sql), values).fetchall()) == count


@functools.cache
def short_model():
    """A model of Django for an empty copy of rates_short."""
    if "POSTGRES_URL" in os.environ:
        options = psycopg.conninfo.conninfo_to_dict(os.environ["POSTGRES_URL"])
        name = options.pop("dbname")
        database = {"ENGINE": "django.db.backends.postgresql", "NAME": name, "OPTIONS": options}
    else:
        database = {"ENGINE": "stockadedb.django", "OPTIONS": login}
    settings.configure(DATABASES={"default": database})
    django.setup()

    class Short(models.Model):
        kind, note = models.IntegerField(), models.IntegerField(null=True)
        name, city = models.TextField(), models.TextField()
        price = models.FloatField()

        class Meta:
            app_label, db_table = "rates", "rates_bulk"

    commit("DROP TABLE IF EXISTS rates_bulk")
    with connection.schema_editor() as editor:
        editor.create_model(Short)
    return Short


def bulk_create():
    model = short_model()
    model.objects.bulk_create(
        model(kind=n % 97, name=f"name{n}", city=f"city{n % 500}", price=n / 4)
        for n in range(50_000)
    )


PAGE = "SELECT * FROM rates_short WHERE id > ? ORDER BY id LIMIT 100"
TEXTS = ",".join(f"'the text of ' || name AS c{at}" for at in range(60))

#: Each has its statements that prepare a call, and are not measured.
WORKLOADS = {
    "read": (read, []),
    "transaction": (transaction, []),
    "inserts": (
        lambda: load("INSERT INTO rates_load (name, price, id) VALUES (?, ?, ?)"),
        ["DELETE FROM rates_load"],
    ),
    "updates": (
        lambda: load("UPDATE rates_load SET name = ?, price = ? WHERE id = ?"),
        ["DELETE FROM rates_load", fill("rates_load", LOADED_ROWS)],
    ),
    "short rows": (lambda: fetch(ROWS, "SELECT * FROM rates_short"), []),
    "page": (lambda: fetch(100, PAGE, random.randrange(ROWS - 100)), []),
    "wide rows": (lambda: fetch(2000, f"SELECT {TEXTS} FROM rates_short LIMIT 2000"), []),
    "bulk_create": (bulk_create, []),
}


def run_job(job):
    call, preparation = WORKLOADS[job["workload"]]
    count = seconds = cpu_seconds = 0
    while seconds < job["seconds"]:
        if preparation:
            commit(*preparation)
        start, start_cpu = time.perf_counter(), time.process_time()
        call()
        seconds += time.perf_counter() - start
        cpu_seconds += time.process_time() - start_cpu
        count += 1
    return {"ms": 1000 * seconds / count, "cpuMs": 1000 * cpu_seconds / count, "count": count}


columns = "id INTEGER PRIMARY KEY, name TEXT, price DOUBLE PRECISION"
for table, shape in ("rates_item", columns), ("rates_load", columns), ("rates_sale", "item INT"):
    commit(f"DROP TABLE IF EXISTS {table}", f"CREATE TABLE {table} ({shape})")
commit(fill("rates_item", ROWS))
commit(*Path(__file__).with_name("rows.sql").read_text().split(";"))
print("{}", flush=True)
for line in sys.stdin:
    print(json.dumps(run_job(json.loads(line))), flush=True)
