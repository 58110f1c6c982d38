"""pyrqlite, unchanged, against a follower: argv has host, port, user and password."""

import contextlib
import os
import sys
from datetime import datetime

import pyrqlite.dbapi2 as dbapi

host, port, user, password = sys.argv[1:5]


def connect(secret):
    return dbapi.connect(scheme="https", host=host, port=int(port), user=user, password=secret)


def rows(sql, parameters=None):
    return [tuple(row) for row in cursor.execute(sql, parameters).fetchall()]


def fails(asked, sql, reason):
    try:
        asked.execute(sql)
    except dbapi.Error as error:
        assert reason in str(error), error
    else:
        raise SystemExit(f"no error: {sql}")


cursor = connect(password).cursor()

# CRUD and parameters, which this client writes into the text itself.
cursor.execute("DROP TABLE IF EXISTS py_one")
cursor.execute(
    "CREATE TABLE py_one "
    "(id INTEGER PRIMARY KEY, name TEXT UNIQUE, n INTEGER, data BLOB, at TIMESTAMP)"
)
assert cursor.execute("INSERT INTO py_one(name) VALUES(?)", ("eve",)).lastrowid == 1
assert cursor.execute("INSERT INTO py_one(name) VALUES(:name)", {"name": "it's"}).lastrowid == 2
assert cursor.execute("UPDATE py_one SET name = ? WHERE id = ?", ("ada", 1)).rowcount == 1
assert rows("SELECT id, name FROM py_one WHERE id > ? ORDER BY id", (0,)) == [
    (1, "ada"),
    (2, "it's"),
]
assert cursor.execute("DELETE FROM py_one WHERE id = ?", (2,)).rowcount == 1

# `executemany` is its only transaction: commit() and rollback() do nothing. It logs the error of a
# row and raises none.
cursor.executemany("INSERT INTO py_one(name) VALUES(?)", [("bob",), ("žofie",)])
cursor.executemany("INSERT INTO py_one(name) VALUES(?)", [("undone",), ("ada",)])
assert rows("SELECT name FROM py_one ORDER BY id") == [("ada",), ("bob",), ("žofie",)]

every_byte = bytes(range(256))
cursor.execute("UPDATE py_one SET data = ? WHERE id = 1", (every_byte,))
assert rows("SELECT typeof(data), data FROM py_one WHERE id = 1") == [("blob", every_byte)]

moment = datetime(2026, 3, 1, 10, 0, 0)
cursor.execute("UPDATE py_one SET at = ? WHERE id = 1", (moment,))
if "COMPAT_RQLITE" in os.environ:
    assert rows("SELECT at FROM py_one WHERE id = 1") == [(moment,)]
else:
    # The client's converter needs the form that rqlite gives a time.
    with contextlib.suppress(ValueError):
        sys.exit(f"no longer needs compat.rqlite: {rows('SELECT at FROM py_one WHERE id = 1')}")
    assert rows("SELECT at || '' FROM py_one WHERE id = 1") == [(str(moment),)]

for n in (-(2**63), 2**63 - 1):
    cursor.execute("UPDATE py_one SET n = ? WHERE id = 1", (n,))
    assert rows("SELECT typeof(n), n FROM py_one WHERE id = 1") == [("integer", n)]
large_id = 2**63 - 2 - 2**33
assert cursor.execute("INSERT INTO py_one(id) VALUES(?)", (large_id,)).lastrowid == large_id

fails(cursor, "INSERT INTO py_one(name) VALUES('ada')", "UNIQUE constraint failed")
fails(cursor, "SELECT * FROM nowhere", "no such table: nowhere")
fails(connect("wrong").cursor(), "SELECT 1", "401")

assert cursor.connection.port == int(port), "it was sent to another node"
print("pyrqlite: ok")
