"""Makes the calls of test/clients/cases.ts: one for each line of JSON, with a line in reply."""

import contextlib
import json
import sqlite3
import sys

import stockadedb

SELECT, INSERT = "SELECT 1", "INSERT INTO t VALUES (1)"


def make_call(db, call, is_first):
    if call in ("step", "commit", "rollback"):
        db.execute(INSERT)
        return db.execute(INSERT) if call == "step" else getattr(db, call)()
    if not is_first:
        db.execute(SELECT)
    if call == "write":
        db.isolation_level = None
    return db.execute(SELECT if call == "read" else INSERT)


def outcome_of(trial):
    login = {"token": trial["token"], "ca": trial["ca"], "timeout": trial["timeoutMs"] / 1000}
    with contextlib.closing(stockadedb.connect(trial["url"], **login)) as db:
        try:
            make_call(db, trial["call"], trial["isFirst"])
        except sqlite3.Error as error:
            return error.sqlite_errorname
    return "ok"


if __name__ == "__main__":
    for line in sys.stdin:
        print(outcome_of(json.loads(line)), flush=True)
