"""Logins, trust, deadlines, and responses that are lost."""

import os
import socket
import sqlite3
import traceback

import pytest
from relay import Relay

import stockadedb

INSERT = "INSERT INTO t (v) VALUES (random()) RETURNING id, v"


@pytest.fixture
def closed_url():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield f"https://127.0.0.1:{unused.getsockname()[1]}"


@pytest.fixture
def silent_url():
    """It accepts connections and never answers, as a stopped process does."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"https://127.0.0.1:{server.getsockname()[1]}"


def rows_of(db):
    return db.execute("SELECT id, v FROM t").fetchall()


def test_a_token_a_client_certificate_or_both_log_in(connect):
    certificate = {"cert": os.environ["ADMIN_CERT"], "key": os.environ["ADMIN_KEY"]}
    for changes in {}, certificate, {**certificate, "token": None}:
        assert connect(**changes).execute("SELECT 1").fetchone() == (1,)


def test_a_missing_or_wrong_token_fails_with_the_first_request(connect, login, relay):
    for token in None, login["token"][:-4] + "AAAA":
        relay.requests.clear()
        with pytest.raises(sqlite3.OperationalError) as raised:
            connect(urls=relay.url, token=token).execute(INSERT)
        assert raised.value.sqlite_errorname == "UNAUTHORIZED"
        assert [method for method, _ in relay.requests].count("POST") == 1


@pytest.mark.parametrize(
    ("host", "ca"), [("127.0.0.1", "OTHER_CA"), ("127.0.0.1", ""), ("127.0.0.2", "DATABASE_CA")]
)
def test_a_wrong_ca_or_host_name_fails_and_gets_no_request(connect, closed_url, host, ca):
    with Relay(host) as relay, pytest.raises(sqlite3.OperationalError, match="check `ca`"):
        connect(urls=[closed_url, relay.url], ca=os.environ.get(ca)).execute(INSERT)
    assert relay.requests == []


def test_urls_that_are_down_or_silent_do_not_matter(connect, login, closed_url, silent_url):
    db = connect(urls=f"{closed_url}, {silent_url},{login['urls']}")
    assert db.execute("SELECT 1").fetchone() == (1,)


def test_with_all_nodes_down_a_call_fails_at_its_deadline(connect, closed_url, silent_url):
    for url in closed_url, silent_url:
        db = connect(urls=url, timeout=0.3, isolation_level=None)
        with pytest.raises(stockadedb.RetryableError, match="nothing was changed"):
            db.execute(INSERT)


def test_a_redirect_is_not_followed_and_only_pipelines_carry_the_token(connect, relay):
    relay.faults.append(307)
    with pytest.raises(sqlite3.OperationalError, match="status 307"):
        connect(urls=relay.url).execute("SELECT 1")
    sent = [(method, "authorization" in headers) for method, headers in relay.requests]
    assert sent == [("GET", False), ("POST", True)]


def test_no_secret_is_in_a_repr_or_an_error(connect, login, closed_url):
    token = login["token"]
    db = connect(urls=closed_url, timeout=0.1)
    shown = [repr(db), repr(db.cursor())]
    for attempt in (
        lambda: db.execute("SELECT 1"),
        lambda: connect(token=f"{token}\nx: y"),
        lambda: connect(token=f"{token}x").execute("SELECT 1"),
        lambda: connect(urls=f"https://user:{token}@db1:4001"),
        lambda: connect(urls=f"https://db1:4001?authToken={token}"),
    ):
        with pytest.raises((ValueError, sqlite3.Error)) as raised:
            attempt()
        shown += [repr(raised.value), *traceback.format_exception(raised.value)]
    assert token not in "".join(shown)


@pytest.mark.parametrize("fault", ["cut", 502])
def test_a_write_whose_response_is_lost_is_applied_once(db, connect, relay, fault):
    relay.faults += [fault, fault]
    rows = connect(urls=relay.url, isolation_level=None).execute(INSERT).fetchall()
    assert (rows, relay.faults) == (rows_of(db), [])


def test_a_commit_whose_response_is_lost_succeeds(db, connect, relay):
    relay.faults += ["pass", "cut"]
    with connect(urls=relay.url) as other:
        rows = other.execute(INSERT).fetchall()
    assert (rows, relay.faults) == (rows_of(db), [])


def test_a_lost_step_fails_the_transaction_until_its_rollback(db, connect, relay):
    other = connect(urls=relay.url, foreign_keys=False)
    relay.faults += ["pass", "cut"]
    other.execute(INSERT)
    for call in lambda: other.execute(INSERT), lambda: other.execute(INSERT), other.commit:
        with pytest.raises(stockadedb.RetryableError):
            call()
    other.rollback()
    assert rows_of(db) == []
    assert other.execute("PRAGMA foreign_keys").fetchone() == (0,)


def test_a_refusal_after_an_attempt_that_may_have_run_is_unknown(db, connect, relay):
    for status in 401, 404, 429:
        relay.faults += ["cut", status]
        with pytest.raises(stockadedb.OutcomeUnknownError):
            connect(urls=relay.url, isolation_level=None).execute(INSERT)
    assert len(rows_of(db)) == 3


def test_a_result_that_is_too_long_to_keep_says_applied(db, connect, relay):
    relay.faults.append("cut")
    other = connect(urls=relay.url, isolation_level=None)
    with pytest.raises(stockadedb.ResultLostError):
        other.execute("INSERT INTO t (v) VALUES (zeroblob(20000)) RETURNING v")
    assert len(rows_of(db)) == 1


def test_a_script_that_has_committed_a_part_is_not_retryable(db, connect, relay):
    relay.faults += ["pass", "pass", "cut"]
    with pytest.raises(sqlite3.OperationalError, match="earlier statements") as raised:
        connect(urls=relay.url).executescript(f"{INSERT}; BEGIN; SAVEPOINT a; {INSERT}; COMMIT")
    assert not isinstance(raised.value, stockadedb.RetryableError)
    assert len(rows_of(db)) == 1


def test_at_the_deadline_a_write_that_was_sent_is_unknown(db, connect, relay, monkeypatch):
    # The deadline passes when the relay has taken its fault, however slow the machine is.
    seconds = property(lambda _: 0 if relay.faults else 1000)
    monkeypatch.setattr(stockadedb.process.Stopwatch, "seconds", seconds)
    for sql, error in (
        (INSERT, stockadedb.OutcomeUnknownError),
        ("SELECT 1", stockadedb.RetryableError),
    ):
        relay.faults.append("hang")
        with pytest.raises(error):
            connect(urls=relay.url, isolation_level=None).execute(sql)


def test_a_connection_that_is_collected_frees_the_writer(db, connect, relay):
    other = connect(urls=relay.url)
    other.execute(INSERT)
    relay.requests.clear()
    del other
    assert [method for method, _ in relay.requests][-1:] == ["POST"]
