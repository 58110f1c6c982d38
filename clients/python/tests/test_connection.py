"""What programs set on a connection, and what its `with` block reports."""

import contextlib
import datetime
import math
import sqlite3
import warnings

import pytest
from relay import Relay

import stockadedb

INSERT = "INSERT INTO t (v) VALUES (random())"


def count_of(db):
    return db.execute("SELECT count(*) FROM t").fetchone()[0]


def test_with_autocommit_each_statement_is_stored_and_rollback_does_nothing(db, login):
    other = stockadedb.connect(**login)
    other.execute(INSERT)
    other.autocommit = True
    other.execute(INSERT)
    other.rollback()
    other.execute("BEGIN")
    other.executescript(INSERT)
    other.commit()
    assert other.in_transaction
    other.close()
    assert count_of(db) == 2


def test_without_autocommit_ddl_is_undone_and_an_unused_transaction_holds_nothing(db, login):
    other = stockadedb.connect(**login, autocommit=False)
    other.executescript("DROP TABLE t")
    other.rollback()
    with other:
        other.execute(INSERT)
    assert other.in_transaction
    with db:
        db.execute(INSERT)
    # A transaction that had begun would not see the second row, or would have been rolled back.
    assert count_of(other) == 2
    other.close()


def test_an_attribute_that_would_be_ignored_cannot_be_set(db):
    for target, name in (db, "total_changes"), (db, "auto_commit"), (db.cursor(), "rowcount"):
        with pytest.raises(AttributeError):
            setattr(target, name, 1)
    with pytest.raises(ValueError, match="autocommit must be"):
        db.autocommit = 1


@pytest.mark.parametrize("lost", ["step", "commit"])
@pytest.mark.parametrize(
    ("first", "code"),
    [
        ("CREATE TABLE u (v)", "PARTLY_APPLIED"),
        ("WITH one (v) AS (SELECT 1) INSERT INTO t (v) SELECT v FROM one", "PARTLY_APPLIED"),
        (f"SAVEPOINT a; {INSERT}; RELEASE a", "PARTLY_APPLIED"),
        ("PRAGMA user_version = 1", "PARTLY_APPLIED"),
        (
            "WITH replace (v) AS (SELECT 1) SELECT replace(v, 1, 2) FROM replace",
            "TRANSACTION_CLOSED",
        ),
        ("PRAGMA table_info(t)", "TRANSACTION_CLOSED"),
        ("CREATE TABLE t (v)", "TRANSACTION_CLOSED"),
    ],
)
def test_a_block_is_retryable_only_if_it_has_committed_nothing(db, login, first, code, lost):
    with Relay() as relay, pytest.raises(sqlite3.OperationalError) as raised:
        other = stockadedb.connect(**{**login, "urls": relay.url})
        with other:
            with contextlib.suppress(sqlite3.OperationalError):
                other.executescript(first)
            other.execute(INSERT)
            relay.faults.append("cut")
            with contextlib.suppress(*[sqlite3.Error] if lost == "commit" else []):
                other.execute(INSERT)
    assert raised.value.sqlite_errorname == code
    assert isinstance(raised.value, stockadedb.RetryableError) == (code != "PARTLY_APPLIED")
    assert not other.in_transaction


@pytest.mark.parametrize("detect_types", range(4))
@pytest.mark.parametrize("text_factory", [str, bytes])
def test_values_are_converted_as_in_sqlite3(db, login, monkeypatch, detect_types, text_factory):
    monkeypatch.setitem(stockadedb.converters, "RAW", lambda value: [value])
    seen = []
    for connection in (
        sqlite3.connect(":memory:", detect_types=detect_types),
        stockadedb.connect(**login, detect_types=detect_types),
    ):
        connection.text_factory = text_factory
        with contextlib.closing(connection), warnings.catch_warnings():
            # `sqlite3` deprecates its converter for dates.
            warnings.simplefilter("ignore", DeprecationWarning)
            connection.execute("CREATE TABLE u (day date, plain, typed raw(5) NOT NULL)")
            values = [7, 1.5, 1e20, -math.inf, "é", "", b"\0", b""]
            rows = [(datetime.date(2026, 1, 2), value, value) for value in values]
            connection.executemany("INSERT INTO u VALUES (?, ?, ?)", rows)
            cursor = connection.execute('SELECT *, plain "a [raw]", NULL "b[raw]" FROM u')
            seen.append((cursor.description, cursor.fetchone(), cursor.fetchall()))
    assert seen[1] == seen[0]


def test_the_harmless_arguments_of_sqlite3_are_accepted(login):
    class Own(stockadedb.Connection):
        pass

    own = stockadedb.connect(**login, timeout=0, factory=Own, cached_statements=0, uri=True)
    own.name = "a subclass may have attributes"
    assert (type(own), own.execute("SELECT 1").fetchone()) == (Own, (1,))


def test_functions_are_accepted_and_sql_that_calls_one_says_why_it_fails(db):
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        db.create_function("Twice", 1, lambda value: 2 * value, deterministic=True)
        db.create_aggregate("product", 1, object)
        db.create_window_function("moving", 1, object)
        db.create_collation("reverse", lambda a, b: 0)
    assert not db.in_transaction
    for call in "twice(1)", "product(1)", "moving(1) OVER ()", "'a' < 'b' COLLATE reverse":
        with pytest.raises(sqlite3.OperationalError, match="Python cannot run on the server"):
            db.execute(f"SELECT {call}")
    with pytest.raises(sqlite3.OperationalError, match=r"no such function: other$"):
        db.execute("SELECT other()")
    with pytest.raises(sqlite3.NotSupportedError):
        db.set_authorizer(lambda *_: sqlite3.SQLITE_DENY)


def test_regexp_stays_the_function_of_the_server(db):
    with pytest.warns(RuntimeWarning, match="its own function regexp") as caught:
        db.create_function("REGEXP", 2, str)
    assert caught[0].filename == __file__
    assert db.execute("SELECT 'ab' REGEXP 'b$', regexp('c', 'ab')").fetchone() == (1, 0)


@pytest.fixture
def overriding(db):
    """A connection that has registered names of the server, after a schema that uses them."""
    db.executescript("""
        CREATE TABLE person (name COLLATE NOCASE, mail);
        CREATE TABLE log (line);
        CREATE TABLE letter (mail);
        CREATE TABLE tag (name CHECK (lower(name) = name));
        CREATE INDEX by_mail ON letter (lower(mail));
        CREATE VIEW IF NOT EXISTS lowered AS SELECT lower(mail) AS mail FROM person;
        CREATE TRIGGER noted AFTER DELETE ON person BEGIN
            INSERT INTO log VALUES (lower(old.mail));
        END""")
    for name, count in ("LOWER", 1), ("like", 2), ("coalesce", -1), ("log", 1), ("round", 2):
        db.create_function(name, count, str)
    db.create_aggregate("sum", 1, object)
    db.create_collation("NoCase", lambda a, b: 0)
    yield db
    db.rollback()
    db.execute("DROP VIEW lowered")


@pytest.mark.parametrize("in_transaction", [False, True])
def test_sql_that_would_use_the_servers_function_for_a_registered_one_fails(
    overriding, in_transaction
):
    db = overriding
    if in_transaction:
        db.execute("INSERT INTO log VALUES (1)")
    for sql in [
        "SELECT Lower /* a */ ('A')",
        'SELECT "lower"(mail) FROM person',
        "SELECT 'a' NOT LIKE 'b'",
        "SELECT coalesce(mail, 1) FROM person",
        "SELECT round(max(1, 2), 1)",
        "SELECT sum(line) FROM log",
        "SELECT 'a' = 'A' COLLATE [nocase]",
        "SELECT * FROM lowered",
        "SELECT * FROM person WHERE name = 'a'",
        "SELECT * FROM person ORDER BY name DESC",
        "DELETE FROM person",
        "INSERT INTO letter VALUES ('A')",
        "INSERT INTO tag VALUES ('É')",
        "CREATE INDEX other ON log (lower(line))",
        "CREATE TABLE copy AS SELECT * FROM lowered",
    ]:
        with pytest.raises(sqlite3.OperationalError, match="Python cannot run on the server"):
            db.execute(sql)
        assert db.in_transaction == in_transaction
    with pytest.raises(sqlite3.OperationalError, match="function lower"):
        db.executemany("INSERT INTO letter VALUES (:mail)", [{"mail": "A"}])
    with pytest.raises(sqlite3.OperationalError, match="function lower"):
        db.executescript("ALTER TABLE letter RENAME TO sent; INSERT INTO sent VALUES ('A')")
    assert db.execute("SELECT count(*) FROM sent").fetchone() == (0,)


def test_sql_that_only_looks_like_a_use_of_a_registered_name_runs(overriding):
    db = overriding
    for sql in [
        "SELECT 'lower(1)', 'NOCASE-8', upper('a') AS lower, round(1.5) -- lower(1)",
        "WITH log (a) AS (SELECT 1) SELECT * FROM log",
        "CREATE INDEX by_line ON log (line)",
        "INSERT INTO log (line) VALUES (1)",
        "INSERT INTO person VALUES ('a', 'b')",
        "SELECT * FROM person WHERE mail = 'b'",
    ]:
        db.execute(sql)
    with pytest.raises(sqlite3.OperationalError, match="no such table: missing"):
        db.execute("SELECT * FROM missing")
    db.create_collation("nocase", None)
    assert db.execute("SELECT mail FROM person WHERE name = ?", "A").fetchall() == [("b",)]


def test_every_request_names_the_module(connect, relay):
    connect(urls=relay.url).execute("SELECT 1")
    agents = {(method, headers["user-agent"]) for method, headers in relay.requests}
    assert agents == {("GET", "stockadedb-python"), ("POST", "stockadedb-python")}


@pytest.mark.parametrize(
    ("sql", "name", "number"),
    [
        ("INSERT INTO t VALUES (1, 1), (2, 1)", "SQLITE_CONSTRAINT_UNIQUE", 2067),
        ("INSERT INTO t VALUES (1, 1), (1, 2)", "SQLITE_CONSTRAINT_PRIMARYKEY", 1555),
        ("INSERT INTO u VALUES (7)", "SQLITE_CONSTRAINT_FOREIGNKEY", 787),
        ("INSERT INTO t VALUES ('a', 1)", "SQLITE_MISMATCH", 20),
        ("SELECT missing", "SQLITE_ERROR", 1),
    ],
)
def test_an_error_has_the_extended_name_and_code(db, sql, name, number):
    db.execute("CREATE TABLE u (t REFERENCES t)")
    for mode in True, False:
        db.autocommit = mode
        with pytest.raises(sqlite3.Error) as raised:
            db.execute(sql)
        assert (raised.value.sqlite_errorname, raised.value.sqlite_errorcode) == (name, number)
