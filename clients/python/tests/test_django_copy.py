"""`manage.py copydata`, from each kind of source. Its project needs a process of its own."""

import contextlib
import json
import os
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from conftest import drop_tables

import stockadedb


@pytest.fixture
def sqlite(tmp_path):
    return {"ENGINE": "django.db.backends.sqlite3", "NAME": str(tmp_path / "db.sqlite3")}


@pytest.fixture
def postgresql():
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"), default=None)
    if programs is None and "CI" not in os.environ:
        pytest.skip("PostgreSQL is not installed")
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        os.chmod(directory, 0o777)

        def pg_ctl(*arguments):
            # It refuses to run as root.
            user = "nobody" if os.getuid() == 0 else None
            command = [programs / "pg_ctl", "--silent", "--pgdata", "data", *arguments]
            subprocess.run(command, cwd=directory, user=user, check=True)

        pg_ctl("init", "-o", "--no-sync --auth trust --username old --locale C.UTF-8")
        pg_ctl("start", "--log", "log", "-o", f"-F -h 127.0.0.1 -p {port} -k ''")
        try:
            login = {"HOST": "127.0.0.1", "PORT": port, "USER": "old", "NAME": "postgres"}
            yield {"ENGINE": "django.db.backends.postgresql", **login}
        finally:
            pg_ctl("stop", "--mode", "immediate")


@pytest.mark.parametrize("source", ["sqlite", "postgresql"])
def test_a_project_moves_in_after_refusals_and_failures(login, request, source):
    with contextlib.closing(stockadedb.connect(**login, foreign_keys=False)) as connection:
        drop_tables(connection)
    variables = {
        **os.environ,
        "DJANGO_SETTINGS_MODULE": "library.settings",
        "OLD_DATABASE": json.dumps(request.getfixturevalue(source)),
    }
    command = [sys.executable, "-m", "library.scenario", "20"]
    ended = subprocess.run(
        command, env=variables, cwd=Path(__file__).parent, capture_output=True, text=True
    )
    assert ended.returncode == 0, ended.stderr
