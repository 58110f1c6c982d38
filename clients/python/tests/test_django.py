"""A Django project on the backend: its commands, pages, transactions and test runner."""

import asyncio
import contextlib
import io
import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

import pytest
from django.conf import settings
from django.contrib.auth import get_user_model
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.core.management.color import no_style
from django.db import IntegrityError, OperationalError, connection, transaction
from django.test import AsyncClient, Client
from django.test.utils import CaptureQueriesContext

import stockadedb
from stockadedb.exchange import Node

NOON = datetime(2020, 7, 1, 12, tzinfo=UTC)


@pytest.fixture
def products(shop):
    shop.Product.objects.all().delete()
    return shop.Product.objects


@contextlib.contextmanager
def changed(**changes):
    """Connects with other settings."""
    connection.close()
    with pytest.MonkeyPatch.context() as patch:
        for name, value in changes.items():
            patch.setitem(connection.settings_dict, name, value)
        try:
            yield
        finally:
            connection.close()


@pytest.fixture
def faults(products, relay, login):
    with changed(OPTIONS={**login, "urls": relay.url}):
        yield relay.faults


def output_of(*command):
    call_command(*command, stdout=(output := io.StringIO()))
    return output.getvalue()


def names_in(products):
    return list(products.order_by("name").values_list("name", flat=True))


def test_a_rebuild_and_its_reversal_keep_child_rows(products):
    products.create(name="pen", added=NOON).review_set.create()
    output_of("migrate", "shop", "0001")
    output_of("migrate")
    assert (products.get().hour, products.get().review_set.count()) == (14, 1)
    with pytest.raises(IntegrityError), connection.cursor() as cursor:
        cursor.execute("DELETE FROM shop_product")


def test_dumpdata_flush_loaddata_and_inspectdb(products, tmp_path):
    products.bulk_create(products.model(name=str(number)) for number in range(5))
    assert products.last().review_set.create().pk
    (dump := tmp_path / "dump.json").write_text(output_of("dumpdata", "shop"))
    flush = connection.ops.sql_flush(no_style(), ["shop_product"], allow_cascade=True)
    connection.ops.execute_sql_flush(flush)
    assert json.loads(output_of("dumpdata", "shop")) == []
    output_of("loaddata", dump)
    assert output_of("dumpdata", "shop") == dump.read_text()
    assert "models.ForeignKey('ShopProduct'" in output_of("inspectdb", "shop_review")
    # Its generated column has translated calls.
    assert "name = models.CharField(unique=True" in output_of("inspectdb", "shop_product")


def test_the_admin_logs_in_lists_edits_and_deletes(products):
    get_user_model().objects.create_superuser("ada", password="secret")
    pen = products.create(name="pen", added=NOON)
    pen.review_set.create()
    client, pages = Client(), "/admin/shop/product/"
    assert (
        client.post("/admin/login/", {"username": "ada", "password": "secret"}).status_code == 302
    )
    form = {"name": "ink", "added_0": "2021-01-01", "added_1": "00:30"}
    assert client.post(f"{pages}{pen.pk}/change/", form).status_code == 302
    assert b"January 2021" in client.get(pages, {"q": "in", "added__year": 2021}).content
    assert client.post(f"{pages}{pen.pk}/delete/", {"post": "yes"}).status_code == 302
    assert names_in(products) == []


def test_an_async_view_writes(products):
    assert asyncio.run(AsyncClient().get("/add/pen")).content == b"pen"
    assert names_in(products) == ["pen"]


def test_a_read_in_atomic_loses_no_update(products):
    products.create(name="0")

    def add_one():
        products.update(name=int(products.select_for_update().get().name) + 1)

    with ThreadPoolExecutor(3) as threads:
        list(threads.map(settings.GUIDE["run_atomically"], [add_one] * 9))
    assert names_in(products) == ["9"]


def test_an_inner_block_rolls_back_alone(products):
    with transaction.atomic():
        products.create(name="pen")
        with pytest.raises(IntegrityError), transaction.atomic():
            products.create(name="ink")
            products.create(name="pen")
    assert names_in(products) == ["pen"]


def test_the_guide_runs_a_lost_transaction_again(products, faults):
    attempts = []

    def work():
        attempts.append(products.create(name="pen"))
        faults.extend(["cut"] if len(attempts) == 1 else [])
        products.create(name="ink")

    settings.GUIDE["run_atomically"](work)
    assert (len(attempts), names_in(products)) == (2, ["ink", "pen"])


def test_a_loss_at_the_rollback_to_a_savepoint_fails_the_outer_block(products, faults):
    with pytest.raises(OperationalError) as raised, transaction.atomic():
        products.create(name="pen")
        with contextlib.suppress(KeyError), transaction.atomic():
            faults.append("cut")
            raise KeyError
    assert isinstance(raised.value.__cause__, stockadedb.RetryableError)
    assert names_in(products) == []


def test_a_loss_in_an_on_commit_hook_does_not_repeat_the_block(products, faults):
    @transaction.atomic
    def hook():
        faults.extend(["pass", "cut"])
        products.create(name="ink")
        products.create(name="nib")

    def work():
        products.create(name="pen")
        transaction.on_commit(hook)

    with pytest.raises(OperationalError) as raised:
        settings.GUIDE["run_atomically"](work)
    assert raised.value.__cause__.sqlite_errorname == "PARTLY_APPLIED"
    assert names_in(products) == ["pen"]


def test_a_new_connection_sends_only_its_query_on_a_kept_socket(products, monkeypatch):
    sent, send = [], stockadedb.cluster.Exchange
    monkeypatch.setattr(stockadedb.cluster, "_LATE_SECONDS", 600)
    monkeypatch.setattr(stockadedb.exchange, "_IDLE_SECONDS_MAX", 600)
    monkeypatch.setattr(stockadedb.cluster.Cluster.target, "__defaults__", (600,))
    products.count()
    monkeypatch.setattr(stockadedb.cluster, "Exchange", lambda *all: sent.append(1) or send(*all))
    monkeypatch.setattr(stockadedb.cluster, "find_target", None)
    monkeypatch.setattr(Node, "connect", None)
    for _ in range(3):
        connection.close()
        with CaptureQueriesContext(connection) as queries:
            products.filter(name="it's").count()
    assert len(sent) == 3
    assert "'it''s'" in queries[0]["sql"]


def test_a_new_connection_has_no_state_of_a_closed_one(products):
    connection.disable_constraint_checking()
    transaction.set_autocommit(False)
    products.create(name="pen")
    connection.close()
    with connection.cursor() as cursor:
        assert cursor.execute("PRAGMA foreign_keys").fetchone() == (1,)
    assert names_in(products) == []


@pytest.mark.parametrize("changes", [{"OPTIONS": {}}, {"HOST": "127.0.0.1"}])
def test_wrong_settings_name_the_right_ones(products, changes):
    with changed(**changes), pytest.raises(ImproperlyConfigured, match="urls, token"):
        products.count()


def test_atomic_requests_gives_a_warning(shop):
    assert checks.run_checks() == []
    with changed(ATOMIC_REQUESTS=True):
        assert [warning.id for warning in checks.run_checks()] == ["stockadedb.W001"]


def test_dbshell_opens_the_shell_at_a_node_that_is_up(products, login, tmp_path, capfd):
    products.create(name="pen")
    launcher = Path(__file__).parents[3] / "tools/stockade.mjs"
    (tmp_path / "stockade").write_text(f'#!/bin/sh\nexec node "{launcher}" "$@"')
    (tmp_path / "stockade").chmod(0o700)
    (token_file := tmp_path / "token").write_text(login["token"])
    urls = f"https://127.0.0.1:1,{login['urls']}"
    options = {"urls": urls, "token_file": token_file, "ca": login["ca"]}
    with changed(OPTIONS=options), pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
        call_command("dbshell", "--", "SELECT name FROM shop_product")
    assert capfd.readouterr().out == "pen\n"


RUNNER = """
import multiprocessing, sys
from django.core.management import execute_from_command_line
multiprocessing.set_start_method(sys.argv[1])
execute_from_command_line(["manage.py", "test", "shop", "--noinput", *sys.argv[2:]])"""


@pytest.mark.parametrize(
    ("arguments", "has_file"),
    [
        ("fork", False),
        ("fork --keepdb --parallel 2", True),
        ("fork --parallel 2", False),
        ("spawn --parallel 2", False),
    ],
)
def test_manage_py_test_sends_nothing_to_the_cluster(
    products, relay, tmp_path, arguments, has_file
):
    products.create(name="real")
    variables = {**os.environ, "DATABASE_URLS": relay.url, "PYTHONPATH": str(Path(__file__).parent)}
    variables |= {"TEST_FILE": "kept.sqlite3"} if has_file else {}
    command = [sys.executable, "-c", RUNNER, *arguments.split()]
    for _ in range(1 + has_file):
        ended = subprocess.run(command, env=variables, cwd=tmp_path, capture_output=True, text=True)
        assert ended.returncode == 0 and "Ran 3 tests" in ended.stderr, ended.stderr
    assert (tmp_path / "kept.sqlite3").exists() == has_file
    assert (relay.requests, names_in(products)) == ([], ["real"])
