"""When the dialect begins a transaction, and its safeguards for programs that do not expect one."""

import contextlib
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from relay import Relay
from sqlalchemy import orm

import stockadedb

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")

T = sa.table("t", sa.column("id"), sa.column("v"))
DDL = "CREATE TABLE u (v)"
INSERT = "INSERT INTO t (v) VALUES (random())"
WITH_INSERT = "WITH a (v) AS (SELECT (1)), b AS (SELECT 2) INSERT INTO t (v) SELECT v FROM a"


@pytest.fixture
def engine(db, url):
    engine = sa.create_engine(url, pool_size=1, max_overflow=0)
    yield engine
    engine.dispose()


def run(connection, *statements):
    for sql in statements:
        result = connection.exec_driver_sql(sql)
    return result


def is_open(connection):
    return connection.connection.dbapi_connection.in_transaction


def content_of(db):
    tables = db.execute("SELECT name FROM sqlite_schema WHERE name IN ('t', 'u')").fetchall()
    return tables, db.execute("SELECT count(*) FROM t").fetchone()[0]


@pytest.mark.parametrize(
    "first",
    [[DDL], ["/* a */ drop table t", "CREATE TABLE t (v)"], [WITH_INSERT], ["nested"]],
    ids=str,
)
def test_nothing_of_a_lost_transaction_is_committed(db, login, first):
    with db:
        db.execute(INSERT)
    with Relay() as relay:
        engine = sa.create_engine("sqlite+stockade://", connect_args={**login, "urls": relay.url})
        with pytest.raises(sa.exc.OperationalError) as raised, engine.begin() as connection:
            if first == ["nested"]:
                with connection.begin_nested():
                    run(connection, INSERT)
            else:
                run(connection, *first)
            run(connection, INSERT)
            relay.faults.append("cut")
            run(connection, INSERT)
    assert isinstance(raised.value.orig, stockadedb.RetryableError)
    assert content_of(db) == ([("t",)], 1)


@pytest.mark.parametrize(
    "sql", ["SELECT 1", "WITH a AS (SELECT 1) SELECT * FROM a", "PRAGMA user_version=2", "VACUUM"]
)
def test_other_statements_begin_no_transaction(engine, sql):
    with engine.connect() as connection:
        # The user of the tests lacks the permission `vacuum`.
        with contextlib.suppress(*[sa.exc.DatabaseError] if sql == "VACUUM" else []):
            run(connection, sql)
        assert not is_open(connection)


def test_ddl_that_fails_leaves_no_transaction(engine):
    with engine.connect() as connection:
        with pytest.raises(sa.exc.OperationalError, match="already exists"):
            run(connection, "CREATE TABLE t (v)")
        assert not is_open(connection)


@pytest.mark.parametrize(
    "options", [{"isolation_level": "AUTOCOMMIT"}, {"connect_args": {"autocommit": True}}]
)
def test_ddl_can_still_commit_by_itself(db, url, options):
    with sa.create_engine(url, **options).connect() as connection:
        run(connection, DDL, WITH_INSERT)
    assert content_of(db) == ([("t",), ("u",)], 1)


@pytest.mark.parametrize("value", ["true", "false"])
def test_a_url_with_legacy_transactions_fails_and_names_the_step(url, value):
    with pytest.raises(sa.exc.ArgumentError, match=r"Commit after DDL.*AUTOCOMMIT"):
        sa.create_engine(f"{url}&legacy_transactions={value}")


def test_the_url_may_name_the_database_main_and_no_other(url):
    with sa.create_engine(url.replace("?", "/main?")).connect() as connection:
        assert run(connection, "SELECT 1").scalar() == 1
    with pytest.raises(sa.exc.ArgumentError, match="must be like"):
        sa.create_engine(url.replace("?", "/other?"))


@pytest.mark.parametrize("before", [[], [DDL]])
def test_the_application_may_send_its_own_begin(db, engine, before):
    with engine.connect() as connection:
        run(connection, *before, "BEGIN IMMEDIATE", INSERT)
        with pytest.raises(sa.exc.OperationalError, match="within a transaction"):
            run(connection, "BEGIN")
        run(connection, "COMMIT")
    assert content_of(db)[1] == 1


@pytest.mark.parametrize("sql", [DDL, WITH_INSERT])
@pytest.mark.parametrize("opened", [sa.Engine.connect, orm.Session])
def test_releasing_a_connection_with_uncommitted_ddl_warns(db, engine, opened, sql):
    with pytest.warns(RuntimeWarning, match="Call commit"), opened(engine) as one:
        one.execute(sa.text(sql))
    with opened(engine) as one:
        one.execute(sa.text(sql))
        one.rollback()
    assert content_of(db) == ([("t",)], 0)


def test_a_program_that_exits_with_uncommitted_ddl_warns(db, url):
    program = f"""
import atexit, os, sys
# This runs last, and spares the next test from waiting for the writer.
atexit.register(lambda: (print("closing", file=sys.stderr), connection.close()))
import sqlalchemy
connection = sqlalchemy.create_engine(os.environ["URL"]).connect()
connection.exec_driver_sql("{DDL}")"""
    variables = {**os.environ, "URL": url}
    ended = subprocess.run([sys.executable, "-c", program], env=variables, capture_output=True)
    assert b"uncommitted DDL" in ended.stderr.partition(b"closing")[0]


@pytest.mark.parametrize("before", [[DDL], [WITH_INSERT], ["SAVEPOINT a", INSERT, "RELEASE a"]])
def test_foreign_keys_off_is_refused_where_sqlite3_would_have_obeyed_it(engine, before):
    with engine.begin() as connection:
        run(connection, *before)
        for value in "OFF", "0", "'no'":
            with pytest.raises(sa.exc.NotSupportedError, match="foreign_keys=false"):
                run(connection, f"PRAGMA foreign_keys = {value}")
        # From here on, `sqlite3` ignores it too. That is harmless only if the program knows that
        # the keys are on.
        run(connection, INSERT, "PRAGMA foreign_keys=ON", "PRAGMA foreign_keys=OFF")
    with engine.connect() as connection:
        assert run(connection, "PRAGMA foreign_keys").scalar() == 1


@pytest.mark.parametrize("end", ["commit", "rollback"])
@pytest.mark.parametrize(("values", "expected"), [(["ON"], 1), (["1", "OFF"], 0)])
def test_foreign_keys_on_applies_when_the_transaction_ends(engine, end, values, expected):
    with engine.connect() as connection:
        run(connection, "PRAGMA foreign_keys=OFF", DDL)
        run(connection, *[f"PRAGMA foreign_keys({value})" for value in values])
        assert run(connection, "PRAGMA foreign_keys").scalar() == 0
        getattr(connection, end)()
        assert run(connection, "PRAGMA foreign_keys").scalar() == expected


@pytest.mark.parametrize("clause", ["", "DEFERRABLE INITIALLY DEFERRED"])
def test_a_migration_that_foreign_keys_stop_names_the_option(db, engine, clause):
    db.executescript(
        f"{INSERT}; CREATE TABLE u (t REFERENCES t {clause}); INSERT INTO u VALUES (1)"
    )
    with pytest.raises(sa.exc.IntegrityError, match="foreign_keys=false"), engine.begin() as one:
        run(one, "DROP TABLE t")
    assert content_of(db) == ([("t",), ("u",)], 1)


@pytest.mark.parametrize("sql", ["DROP TABLE t", "INSERT INTO t VALUES (1, 0)"])
def test_the_commit_that_pandas_sends_after_a_failure_keeps_the_old_table(db, engine, sql):
    """tools/clients has the same case with pandas itself."""
    to_sql = f"""
with contextlib.closing(contextlib.ExitStack()) as stack:
    connection = stack.enter_context(engine.begin())
    connection.exec_driver_sql({sql!r})
    raise KeyError"""
    with pytest.raises(KeyError):
        exec(to_sql, {"__name__": "pandas.io.sql", "contextlib": contextlib, "engine": engine})
    assert content_of(db) == ([("t",)], 0)


@pytest.mark.parametrize("way", ["for_update", "option", "level of engine", "level of session"])
def test_a_protected_read_loses_no_update(db, url, way):
    client_count, round_count = (10, 50) if os.environ.get("FULL_SIZE") else (4, 5)
    db.executescript("INSERT INTO t VALUES (1, 0)")
    level = {"isolation_level": "SERIALIZABLE"}
    engine = sa.create_engine(url, pool_size=client_count, **level if "engine" in way else {})
    query = sa.select(T.c.v).with_for_update() if way == "for_update" else sa.select(T.c.v)

    def add_one(_):
        with orm.Session(engine) as session, session.begin():
            if way == "option":
                session.connection(execution_options={"begin_before_read": True})
            elif way == "level of session":
                session.connection(execution_options=level)
            session.execute(sa.update(T).values(v=session.scalar(query) + 1))

    with ThreadPoolExecutor(client_count) as threads:
        list(threads.map(add_one, range(client_count * round_count)))
    with engine.connect() as connection:
        assert connection.scalar(sa.select(T.c.v)) == client_count * round_count
        expected = ("SERIALIZABLE", True) if "engine" in way else ("READ COMMITTED", False)
        assert (connection.get_isolation_level(), is_open(connection)) == expected
