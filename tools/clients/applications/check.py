"""Runs published software on a SQLite file, and then on Stockade with only another URL.

Arguments: NAME URL. It drops all tables of that cluster.
"""

import contextlib
import json
import math
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import sqlalchemy as sa

import stockadedb


def query(url, *statements):
    """Commits the statements, and returns the rows of the last."""
    with sa.create_engine(url, poolclass=sa.NullPool).begin() as connection:
        result = [connection.exec_driver_sql(sql) for sql in statements][-1]
        return result.all() if result.returns_rows else None


@contextlib.contextmanager
def running(*arguments, **options):
    with subprocess.Popen([sys.executable, *arguments], **options) as process:
        try:
            yield process
        finally:
            process.terminate()
            process.wait(60)


def check_routes(url, paths, *command, **variables):
    """Starts a server on descriptor {fd}. Each of 150 notes is posted twice, and stored once."""
    listener = socket.create_server(("127.0.0.1", 0))
    origin = f"http://127.0.0.1:{listener.getsockname()[1]}"

    def post(number):
        path = f"{paths[number % len(paths)]}/n{number // 2}"
        try:
            with urllib.request.urlopen(origin + path, b"", 60) as response:
                assert json.load(response) == f"n{number // 2}"
                return response.status
        except urllib.error.HTTPError as error:
            return error.code

    command = [part.format(fd=listener.fileno()) for part in command]
    options = {"pass_fds": [listener.fileno()], "env": {**os.environ, **variables}}
    with listener, running("-m", *command, **options), ThreadPoolExecutor(8) as clients:
        statuses = sorted(clients.map(post, range(300)))
    assert statuses == [200] * 150 + [409] * 150, statuses
    assert query(url, "SELECT count(*) FROM note") == [(150,)]


def check_fastapi(url):
    server = "uvicorn fastapi_app:app --fd {fd} --log-level warning"
    check_routes(url, ["/sync", "/async", "/async", "/sync"], *server.split())


def check_gunicorn(url):
    server = "gunicorn flask_app:app -b fd://{fd} -k gevent -w 3 --preload --log-level warning"
    check_routes(url, ["/notes"], *server.split(), CREATE_TABLES="1")


def check_flask_migrate(url):
    def flask(command, **variables):
        arguments = [sys.executable, "-m", "flask", "--app", "flask_app", "db", command]
        ended = subprocess.run(
            arguments, env={**os.environ, **variables}, capture_output=True, text=True
        )
        assert "RuntimeWarning" not in ended.stderr, ended.stderr
        return ended.stderr if ended.returncode else None

    for command in "init", "migrate", "upgrade":
        assert (error := flask(command)) is None, error
    query(url, "INSERT INTO note VALUES (1, 'a')", "INSERT INTO comment VALUES (1, 1)")
    assert (error := flask("migrate", RELEASE="2")) is None, error
    if url.startswith("stockade"):
        schema = query(url, "SELECT sql FROM sqlite_schema")
        assert "foreign_keys=false" in flask("upgrade")
        assert query(url, "SELECT sql FROM sqlite_schema") == schema
        url += "&foreign_keys=false"
    assert (error := flask("upgrade", DATABASE_URL=url)) is None, error
    assert query(url, "SELECT * FROM comment") == [(1, 1)]
    assert query(url, "SELECT \"notnull\" FROM pragma_table_info('note')") == [(1,), (1,)]


def check_pandas(url):
    import pandas

    engine = sa.create_engine(url)
    old = pandas.DataFrame({"n": [1, 2, 3], "x": [0.5, math.inf, -math.inf], "s": [*"abc"]})
    for _ in range(2):
        old.to_sql("frame", engine, if_exists="replace", index=False)
        pandas.testing.assert_frame_equal(pandas.read_sql("frame", engine), old)
    if not url.startswith("stockade"):
        return
    for failing, reason in (
        (pandas.DataFrame({"n": [1, {}]}), "not supported"),
        (pandas.DataFrame({"n": [1], "N": [2]}), "duplicate column"),
        (pandas.DataFrame({"s": ["x" * 100_000] * 200}), "MiB|bytes"),
    ):
        try:
            failing.to_sql("frame", engine, if_exists="replace", index=False)
            raise AssertionError(f"no error with {reason}")
        except (pandas.errors.DatabaseError, sa.exc.SQLAlchemyError) as error:
            text = f"{error} {error.__cause__}"
            assert any(part in text for part in reason.split("|")), text[:500]
        pandas.testing.assert_frame_equal(pandas.read_sql("frame", engine), old)
    check_large_frame(pandas, engine)


def check_large_frame(pandas, engine):
    """A load must not be rolled back for the time that another client has waited for it."""
    count = 100_000
    frame = pandas.DataFrame({"n": range(count), "x": 0.5, "s": [f"row {n}" for n in range(count)]})

    def load():
        for _ in range(5):
            start = time.monotonic()
            frame.to_sql("large", engine, if_exists="replace", index=False)
            print(f"to_sql of {count} rows: {time.monotonic() - start:.1f} s")
            assert pandas.read_sql("SELECT count(*) AS n FROM large", engine).n[0] == count

    with ThreadPoolExecutor(1) as threads:
        loading = threads.submit(load)
        while wait([loading], timeout=0.5).not_done:
            with engine.begin() as connection:
                connection.exec_driver_sql("UPDATE frame SET n = n + 1")
        loading.result()


OPTUNA_WORKER = """
import os, optuna
optuna.logging.set_verbosity(optuna.logging.WARNING)
study = optuna.load_study(study_name="study", storage=os.environ["DATABASE_URL"])
study.optimize(lambda trial: trial.suggest_float("x", -1, 1) ** 2, n_trials=10)"""


def check_optuna(url):
    import optuna

    study = optuna.create_study(study_name="study", storage=url)
    workers = [subprocess.Popen([sys.executable, "-c", OPTUNA_WORKER]) for _ in range(4)]
    assert [worker.wait(120) for worker in workers] == [0] * 4
    assert [trial.number for trial in study.trials] == list(range(40))
    assert all(trial.value == trial.params["x"] ** 2 for trial in study.trials)


def check_celery(url):
    client = """
from celery_app import square
results = [square.delay(number) for number in range(20)]
print("sent", flush=True)
assert [result.get(90) for result in results] == [number**2 for number in range(20)]"""
    # The worker starts later, because two processes that create the tables at once collide.
    with running("-c", "import celery_app; celery_app.app.backend.ResultSession()") as setup:
        assert setup.wait(60) == 0
    with running("-c", client, stdout=subprocess.PIPE) as sender:
        sender.stdout.readline()
        with running("-m", "celery", "-q", "-A", "celery_app", "worker", "-c", "2", "-l", "error"):
            assert sender.wait(120) == 0


def check_peewee(url):
    import peewee

    class StockadeDatabase(peewee.SqliteDatabase):
        def _connect(self):
            connection = stockadedb.connect(**self.connect_params, isolation_level=None)
            self._add_conn_hooks(connection)
            return connection

    engine = sa.create_engine(url)
    if url.startswith("stockade"):
        db = StockadeDatabase("main", **engine.dialect.create_connect_args(engine.url)[1])
    else:
        db = peewee.SqliteDatabase(engine.url.database)

    class Person(db.Model):
        name = peewee.TextField(unique=True)

    db.create_tables([Person])
    with db.atomic():
        assert Person.create(name="Ada").id == 1
        with contextlib.suppress(peewee.IntegrityError), db.atomic():
            Person.create(name="Bob")
            Person.create(name="Ada")
    assert [person.name for person in Person.select()] == ["Ada"]


def check_dlt(url):
    import dlt

    os.environ["RUNTIME__DLTHUB_TELEMETRY"] = "false"
    # It needs a host and a database before the query, and cannot repeat an option.
    own_url = re.sub(r"\?host=([^&]+)&", r"\1/main?", url).replace("&host=", ",")
    destination = dlt.destinations.sqlalchemy(own_url)
    pipeline = dlt.pipeline("check", "pipelines", destination=destination, dataset_name="main")
    for rows in [{"n": 1}, {"n": 2}], [{"n": 3, "added": "a column"}]:
        pipeline.run(rows, table_name="item", write_disposition="append")
    rows = query(url, "SELECT n, added FROM item ORDER BY n")
    assert rows == [(1, None), (2, None), (3, "a column")], rows


PREFECT_FLOW = """
from prefect import flow, task
square = task(lambda number: number**2, name="square")
squares = flow(lambda count: [square(number) for number in range(count)], name="squares")
assert [squares(count) for count in (2, 3)] == [[0, 1], [0, 1, 4]]"""


def check_prefect(url):
    settings = {
        "HOME": os.getcwd(),
        "SERVER_DATABASE_CONNECTION_URL": url.replace("sqlite:", "sqlite+aiosqlite:"),
        "SERVER_EPHEMERAL_ENABLED": "true",
        "SERVER_EPHEMERAL_STARTUP_TIMEOUT_SECONDS": "300",
        "SERVER_ANALYTICS_ENABLED": "false",
        "LOGGING_LEVEL": "WARNING",
    }
    os.environ.update({f"PREFECT_{name}": value for name, value in settings.items()})
    os.environ["DO_NOT_TRACK"] = "1"
    subprocess.run([sys.executable, "-c", PREFECT_FLOW], check=True)
    assert query(url, "SELECT state_type FROM flow_run") == [("COMPLETED",)] * 2


def main(name, stockade_url):
    tables = sa.inspect(sa.create_engine(stockade_url)).get_table_names()
    query(f"{stockade_url}&foreign_keys=false", *[f'DROP TABLE "{t}"' for t in tables], "SELECT 1")
    os.environ["PYTHONPATH"] = str(Path(__file__).parent.absolute())
    os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
    for database in "a file", "Stockade":
        with tempfile.TemporaryDirectory() as directory:
            os.chdir(directory)
            url = stockade_url if database == "Stockade" else f"sqlite:///{directory}/file.db"
            os.environ["DATABASE_URL"] = url
            start = time.monotonic()
            globals()[f"check_{name.replace('-', '_')}"](url)
            print(f"{name}: passed on {database} in {time.monotonic() - start:.1f} s")


if __name__ == "__main__":
    main(*sys.argv[1:])
