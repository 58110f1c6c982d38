"""Tokens, certificates and CAs that change while the application runs."""

import itertools
import os
import pathlib
import shutil
import sqlite3
import subprocess
import sys

import pytest

INSERT = "INSERT INTO t (v) VALUES (random())"

#: gunicorn's order with `--preload`: the application connects, and then a worker patches itself.
GEVENT_WORKER = """
import os, sys, warnings, stockadedb
login = {name: os.environ[f"DATABASE_{name.upper()}"] for name in ("urls", "token", "ca")}
connections = [stockadedb.connect(**login, check_same_thread=False) for _ in range(3)]
connections[0].execute("SELECT 1")
if os.fork():
    sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
import gevent, gevent.monkey
warnings.simplefilter("ignore")
gevent.monkey.patch_all()

def work(db):
    # The others wait for the writer meanwhile. If that blocked the process, this could not commit.
    with db:
        db.execute("INSERT INTO t (v) VALUES (random())")
        gevent.sleep(0.01)

gevent.joinall([gevent.spawn(work, db) for db in connections], raise_error=True)
"""


def count_in(db):
    return db.execute("SELECT count(*) FROM t").fetchone()[0]


def code_of(db):
    """The outcome of a read."""
    try:
        db.execute("SELECT 1")
    except sqlite3.Error as error:
        return error.sqlite_errorname
    return "ok"


def test_with_tokens_of_two_users_in_turn_lost_responses_double_nothing(db, connect, login, relay):
    tokens = itertools.cycle([login["token"], os.environ["OTHER_TOKEN"]])
    other = connect(urls=relay.url, token=lambda: next(tokens), isolation_level=None)
    for _ in range(2):
        relay.faults.append("cut")
        other.execute(INSERT)
    for _ in range(2):
        relay.faults += ["pass", "pass", "cut"]
        other.executescript(f"BEGIN; SAVEPOINT a; {INSERT}; COMMIT")
    assert (count_in(db), relay.faults) == (4, [])
    users = [headers["authorization"] for method, headers in relay.requests if method == "POST"]
    assert len(list(itertools.groupby(users))) == 4


def test_a_token_function_that_fails_costs_only_its_call(db, connect, login):
    tokens = iter([None, f"{login['token']}\nx: y", login["token"]])
    other = connect(token=lambda: next(tokens))
    for _ in range(2):
        with pytest.raises(ValueError, match="The token is"):
            other.execute(INSERT)
    with other:
        other.execute(INSERT)
    assert count_in(db) == 1


def test_a_token_file_is_read_again_unless_it_is_unusable(connect, login, tmp_path, monkeypatch):
    file = tmp_path / "token"
    file.write_text("expired\n")
    monkeypatch.chdir(tmp_path)
    other = connect(token=None, token_file="token")
    monkeypatch.chdir("/")
    assert code_of(other) == "UNAUTHORIZED"
    for change in lambda: file.write_text(login["token"]), lambda: file.write_text(""), file.unlink:
        change()
        assert code_of(other) == "ok"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_files_with_a_byte_order_mark_are_read_as_an_editor_shows_them(
    connect, login, tmp_path, encoding
):
    def saved(name, *texts):
        text = "".join(f"\ufeff{text}" for text in texts).replace("\n", "\r\n")
        (tmp_path / name).write_bytes(text.encode(encoding))
        return tmp_path / name

    def pem(variable):
        return pathlib.Path(os.environ[variable]).read_text()

    ca = saved("ca", pem("OTHER_CA"), pem("DATABASE_CA"))
    token_file = saved("token", f"{login['token']}\n")
    assert code_of(connect(token=None, token_file=token_file, ca=ca)) == "ok"
    assert code_of(connect(token=token_file.read_text(encoding))) == "ok"
    cert, key = saved("cert", pem("ADMIN_CERT")), saved("key", pem("ADMIN_KEY"))
    assert code_of(connect(token=None, cert=cert, key=key)) == "ok"


def test_a_new_ca_file_takes_effect_also_on_an_open_connection(connect, login, tmp_path):
    other = connect(ca=shutil.copy(os.environ["OTHER_CA"], tmp_path / "ca.crt"))
    for source, code in (login["ca"], "ok"), (os.environ["OTHER_CA"], "TLS_FAILED"):
        shutil.copy(source, tmp_path / "ca.crt")
        assert code_of(other) == code


def test_a_certificate_is_renewed_once_its_key_matches_but_not_in_a_transaction(
    db, connect, tmp_path
):
    cert = shutil.copy(os.environ["ADMIN_CERT"], tmp_path / "user.crt")
    key = shutil.copy(os.environ["ADMIN_KEY"], tmp_path / "user.key")
    other = connect(token=None, cert=cert, key=key)
    # This one is no user's.
    shutil.copy(f"{os.environ['NODE_CERTS']}/peer.crt", cert)
    with other:
        other.execute(INSERT)
        shutil.copy(f"{os.environ['NODE_CERTS']}/peer.key", key)
        other.execute(INSERT)
    assert (count_in(db), code_of(other)) == (2, "UNAUTHORIZED")
    shutil.copy(os.environ["ADMIN_CERT"], cert)
    shutil.copy(os.environ["ADMIN_KEY"], key)
    assert code_of(other) == "ok"


def test_a_pool_can_connect_in_the_middle_of_a_renewal(connect, login, tmp_path):
    token_file = tmp_path / "token"
    token_file.write_text(login["token"])
    files = {"token": None, "token_file": token_file, "ca": tmp_path / "ca.crt"}
    shutil.copy(login["ca"], files["ca"])
    first = connect(**files)
    for file in token_file, files["ca"]:
        file.write_text("")
        assert (code_of(connect(**files)), code_of(first)) == ("ok", "ok")


@pytest.mark.parametrize(
    "changes",
    [{"ca": ""}, {"cert": ""}, {"token": None, "token_file": ""}, {"token_file": "beside-a-token"}],
)
def test_an_empty_file_name_or_a_second_token_is_refused(connect, changes):
    with pytest.raises(ValueError, match=r"is empty|not both"):
        connect(**changes)


def test_a_forked_worker_that_gevent_patches_serves_requests_side_by_side(db):
    subprocess.run([sys.executable, "-c", GEVENT_WORKER], check=True)
    assert count_in(db) == 3
