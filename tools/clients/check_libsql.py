"""Checks Python's libsql against a node. Arguments: URL TOKEN."""

import sys

import libsql

db, other = (libsql.connect(sys.argv[1], auth_token=sys.argv[2]) for _ in range(2))


def children():
    return other.execute("SELECT count(*) FROM py_child").fetchone()[0]


db.executescript("""
    CREATE TABLE py_parent(id INTEGER PRIMARY KEY, big INTEGER, data BLOB, ratio REAL, name TEXT);
    CREATE TABLE py_child(parent REFERENCES py_parent ON DELETE CASCADE);
""")
row = (2**63 - 1, b"\x00\xff\x01\xfe", 1.0, "snow \u2603\n")
# This client binds a large integer as a float, even with a local file, so it is sent as text.
cursor = db.execute("INSERT INTO py_parent VALUES (NULL, ?, ?, ?, ?)", (str(row[0]), *row[1:]))
assert cursor.lastrowid == 1, cursor.lastrowid
db.commit()
cursor = other.execute("SELECT big, data, ratio, name FROM py_parent")
assert [column[0] for column in cursor.description] == ["big", "data", "ratio", "name"]
assert cursor.fetchall() == [row]
assert len(other.execute("PRAGMA table_info(py_parent)").fetchall()) == 5

db.executemany("INSERT INTO py_child VALUES (?)", [(1,), (1,)])
db.execute("SAVEPOINT nested")
assert db.execute("INSERT INTO py_child VALUES (1) RETURNING parent").fetchall() == [(1,)]
db.execute("ROLLBACK TO nested")
assert db.in_transaction and children() == 0
db.commit()
assert children() == 2

db.execute("DELETE FROM py_parent")
db.rollback()
assert children() == 2

try:
    db.execute("INSERT INTO py_child VALUES (99)")
    raise AssertionError("the foreign key was not enforced")
except ValueError as error:
    assert "SQLITE_CONSTRAINT" in str(error), error
db.rollback()

# The client closes its stream after this statement, so a rebuild would delete the child rows.
try:
    db.execute("PRAGMA foreign_keys = OFF")
    raise AssertionError("a pragma without effect was accepted")
except ValueError as error:
    assert "SQLITE_AUTH" in str(error), error

db.executescript("""
    PRAGMA foreign_keys = OFF;
    BEGIN;
    CREATE TABLE py_new(id INTEGER PRIMARY KEY);
    INSERT INTO py_new SELECT id FROM py_parent;
    DROP TABLE py_parent;
    ALTER TABLE py_new RENAME TO py_parent;
    COMMIT;
""")
assert other.execute("SELECT * FROM py_parent").fetchall() == [(1,)]
assert children() == 2
print("libsql: all checks passed")
