"""Measures stockadedb, or psycopg if it gets PostgreSQL's URL. clients.ts sends the jobs."""

import json
import os
import random
import sys
import time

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


def result():
    assert len(reader.execute("SELECT * FROM rates_item").fetchall()) == ROWS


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
    "result": (result, []),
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
print("{}", flush=True)
for line in sys.stdin:
    print(json.dumps(run_job(json.loads(line))), flush=True)
