"""What a call reports is true: after a fork, at a deadline, and behind a proxy that misbehaves."""

import logging
import os
import signal
import sqlite3
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from relay import Relay

import stockadedb

INSERT = "INSERT INTO t (v) VALUES (?)"


def values_in(db):
    """A write goes first, so that all writes that are still in the queue have had their turn."""
    with db:
        db.execute("DELETE FROM t WHERE v IS NULL")
    return [value for (value,) in db.execute("SELECT v FROM t ORDER BY id")]


def exit_code_of_fork(work):
    child = os.fork()
    if child == 0:
        try:
            work()
            os._exit(0)
        finally:
            os._exit(1)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def test_forks_with_the_same_process_id_share_no_key(db, connect, monkeypatch):
    parent = connect(isolation_level=None)
    parent.execute(INSERT, [0])

    def increment():
        monkeypatch.setattr(os, "getpid", lambda: 7)
        parent.execute("UPDATE t SET v = v + 1")

    assert [exit_code_of_fork(increment) for _ in range(3)] == [0, 0, 0]
    assert values_in(db) == [3]


def test_a_fork_with_the_id_of_its_parent_uses_no_socket_of_that(db, monkeypatch):
    monkeypatch.setattr(os, "getpid", lambda: 7)
    db.execute("SELECT 1")
    # If the child had used the connection, TLS would fail for the parent, and lose its transaction.
    assert exit_code_of_fork(lambda: db.execute("SELECT 2")) == 0
    monkeypatch.setattr(stockadedb.cluster.Cluster, "note_failure", None)
    assert db.execute("SELECT 3").fetchone() == (3,)


@pytest.mark.parametrize("ending", ["commit", "rollback"])
def test_a_fork_cannot_continue_or_end_the_transaction_of_its_parent(db, ending):
    def in_child():
        for call in db.commit, lambda: db.execute(INSERT, ["child"]):
            with pytest.raises(sqlite3.ProgrammingError, match="fork"):
                call()
        db.rollback()
        assert db.execute("SELECT count(*) FROM t").fetchone() == (0,)

    db.execute(INSERT, [1])
    assert exit_code_of_fork(in_child) == 0
    db.execute(INSERT, [2])
    getattr(db, ending)()
    assert values_in(db) == ([1, 2] if ending == "commit" else [])


def test_twenty_clients_behind_a_transaction_learn_that_nothing_was_changed(db, connect):
    clients = [connect(timeout=3, check_same_thread=False) for _ in range(20)]
    for client in clients[::2]:
        client.isolation_level = None
    for client in clients:
        client.execute("SELECT 1")

    def insert(number):
        with pytest.raises(sqlite3.OperationalError) as raised, clients[number]:
            clients[number].execute(INSERT, [number])
        return raised.value

    with db, ThreadPoolExecutor(len(clients)) as threads:
        db.execute(INSERT, ["holder"])
        errors = list(threads.map(insert, range(len(clients))))
    for number in values_in(db)[1:]:
        assert isinstance(errors[number], stockadedb.OutcomeUnknownError)
    assert {(type(error), error.sqlite_errorname) for error in errors} == {
        (stockadedb.RetryableError, "SQLITE_BUSY")
    }


def test_a_lost_write_whose_repeat_expires_in_the_queue_is_unknown(db, connect, relay):
    holder = connect(check_same_thread=False)
    relay.faults.append(lambda: holder.execute(INSERT, ["holder"]) and "cut")
    with holder, pytest.raises(stockadedb.OutcomeUnknownError, match="only if a unique key"):
        connect(urls=relay.url, timeout=3, isolation_level=None).execute(INSERT, ["lost"])
    assert values_in(db) == ["lost", "holder"]


def test_writes_that_expire_after_a_commit_are_not_retryable(db, connect, monkeypatch):
    monkeypatch.setattr(stockadedb.batches, "_WRITES_MAX", 1)
    holder = connect()

    def rows():
        # The first request is sent once the row after it has been read.
        yield from [[1], [2]]
        holder.execute(INSERT, ["holder"])

    with holder, pytest.raises(sqlite3.OperationalError) as raised:
        connect(timeout=3, isolation_level=None).executemany(INSERT, rows())
    assert raised.value.sqlite_errorname == "PARTLY_APPLIED"
    assert values_in(db) == [1, "holder"]


def test_the_repeat_of_a_begin_ends_the_transaction_of_the_lost_attempt(db, connect, relay):
    relay.faults.append("cut")
    # By itself, that transaction would hold the writer for 5 s.
    with connect(urls=relay.url, timeout=4) as other:
        other.execute(INSERT, [1])
    assert (values_in(db), relay.faults) == ([1], [])


def test_a_begin_that_arrives_late_does_not_end_its_repeat(db, connect, relay):
    relay.detours.append("hold")
    with connect(urls=relay.url) as other:
        other.execute(INSERT, [1])
        relay.held.pop()()
        other.execute(INSERT, [2])
    assert values_in(db) == [1, 2]


@pytest.mark.parametrize("steps_before", [0, 1])
@pytest.mark.parametrize("value", ["dropped", "taken"])
def test_a_transaction_that_the_node_has_dropped_never_continues(
    db, connect, relay, steps_before, value
):
    with db:
        db.execute(INSERT, ["taken"])
    other = connect(urls=relay.url)
    for number in range(steps_before):
        other.execute(INSERT, [number])
    relay.detours.append("half-close")
    for call in (
        lambda: other.execute(INSERT, [value]),
        lambda: other.execute(INSERT, ["later"]),
        other.commit,
    ):
        with pytest.raises(stockadedb.RetryableError):
            call()
    other.rollback()
    assert values_in(db) == ["taken"]


def test_a_transaction_that_is_too_large_is_never_retryable(db):
    for call in (
        lambda: db.executemany(
            "INSERT INTO t (v) VALUES (length(?) + random())", [["x" * 4_000_000]] * 5
        ),
        lambda: db.execute(INSERT, [1]),
        db.commit,
    ):
        with pytest.raises(sqlite3.OperationalError) as raised:
            call()
        assert raised.value.sqlite_errorname == "TRANSACTION_TOO_LARGE"
        assert not isinstance(raised.value, stockadedb.RetryableError)
    db.rollback()
    assert values_in(db) == []


def test_a_request_that_is_too_large_gets_the_refusal_of_the_node(db, connect):
    with pytest.raises(sqlite3.OperationalError) as raised:
        connect(isolation_level=None).execute(INSERT, ["x" * 20_000_000])
    assert raised.value.sqlite_errorname == "BODY_TOO_LARGE"


def test_the_deadline_covers_a_response_that_trickles_in(connect, relay):
    relay.faults.append("trickle")
    with pytest.raises(stockadedb.RetryableError, match="nothing was changed"):
        connect(urls=relay.url, timeout=0.5).execute("SELECT 1")


def test_ctrl_c_ends_a_call_that_hangs_and_its_transaction(db, connect, relay):
    main = threading.get_ident()
    relay.faults += ["pass", lambda: signal.pthread_kill(main, signal.SIGINT) or "hang"]
    other = connect(urls=relay.url)
    other.execute(INSERT, [1])
    # A process that was started in the background ignores the signal.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with pytest.raises(KeyboardInterrupt):
        other.execute(INSERT, [2])
    with pytest.raises(stockadedb.RetryableError):
        other.commit()
    other.rollback()
    # By itself, the transaction would hold the writer for 5 s.
    assert values_in(connect(timeout=4)) == []


def test_a_request_on_an_open_connection_starts_no_thread(db, monkeypatch):
    # However slow the machine is, no connection expires, and no response counts as late.
    now = time.monotonic()
    monkeypatch.setattr(stockadedb.process.Stopwatch, "seconds", 0)
    monkeypatch.setattr(time, "monotonic", lambda: now)
    db.execute("SELECT 1")
    monkeypatch.setattr(threading.Thread, "start", None)
    with db:
        db.execute(INSERT, [1])
    assert db.execute("SELECT v FROM t").fetchall() == [(1,)]


def test_repeats_are_logged_without_secrets_or_values(db, connect, login, relay, caplog):
    other = connect(urls=relay.url, isolation_level=None)
    relay.faults.append("cut")
    other.execute(INSERT, ["unlogged"])
    assert caplog.records == []
    caplog.set_level(logging.DEBUG, "stockadedb")
    relay.faults.append("cut")
    other.execute(INSERT, ["confidential"])
    [message] = caplog.messages
    assert f"attempt 1 at {relay.url} failed with UNREACHABLE" in message
    assert not any(word in message for word in ("confidential", "INSERT", login["token"]))


def test_a_change_of_leader_is_logged(connect, relay, caplog):
    caplog.set_level(logging.INFO, "stockadedb")
    with Relay() as successor:
        # The successor answers no probe until the first leader is known.
        successor.shutdown()
        other = connect(urls=[relay.url, successor.url])
        other.execute("SELECT 1")
        relay.server_close()
        threading.Thread(target=successor.serve_forever, args=[0.05], daemon=True).start()
        other.execute("SELECT 1")
    assert caplog.messages[-1] == f"The leader is now {successor.url}"
