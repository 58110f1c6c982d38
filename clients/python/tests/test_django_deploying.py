"""A Django project in production: transactions that take the writer late, and long migrations."""

import contextlib
import contextvars
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import IntegrityError, OperationalError, connection, migrations, transaction
from django.db.migrations.state import ProjectState
from django.test.utils import CaptureQueriesContext
from test_django import changed, names_in

import stockadedb


@pytest.fixture
def products(shop):
    shop.Product.objects.all().delete()
    return shop.Product.objects


@pytest.fixture
def read_committed(products, login):
    with changed(OPTIONS={**login, "isolation_level": "read committed"}):
        yield


@pytest.fixture
def holds_writer():
    return lambda: connection.session.transaction.baton is not None


def test_a_block_that_has_only_read_stops_no_write(products, read_committed, connect):
    with transaction.atomic(), transaction.atomic():
        assert names_in(products) == []
        other = connect(isolation_level=None)
        other.execute("INSERT INTO shop_product (name, added) VALUES ('ink', '2020-01-01')")
        assert names_in(products) == ["ink"]
        products.create(name="pen")
    assert names_in(products) == ["ink", "pen"]


def test_savepoints_from_before_the_first_write_roll_back(products, read_committed, holds_writer):
    with transaction.atomic():
        with transaction.atomic():
            products.count()
        with contextlib.suppress(KeyError), transaction.atomic():
            raise KeyError
        with contextlib.suppress(KeyError), transaction.atomic():
            with transaction.atomic():
                assert not holds_writer()
                products.create(name="ink")
            raise KeyError
        products.create(name="pen")
    with contextlib.suppress(KeyError), transaction.atomic():
        products.create(name="nib")
        raise KeyError
    assert names_in(products) == ["pen"]


def test_a_counter_under_select_for_update_stays_exact(products, read_committed):
    products.create(name="0")

    @transaction.atomic
    def add_one(_):
        products.count()
        products.update(name=int(products.select_for_update().get().name) + 1)

    with ThreadPoolExecutor(3) as threads:
        list(threads.map(add_one, range(30)))
    assert names_in(products) == ["30"]


def test_what_asks_for_a_lock_takes_the_writer(products, read_committed, holds_writer, monkeypatch):
    with transaction.atomic():
        products.filter(pk__in=products.select_for_update(skip_locked=True)).first()
        assert holds_writer()
    monkeypatch.setattr(connection, "transaction_mode", "EXCLUSIVE")
    with transaction.atomic():
        products.count()
        assert holds_writer()


def test_the_compiler_has_the_name_of_djangos_own(products):
    assert repr(products.all().query.get_compiler("default")).startswith("<SQLCompiler ")


def test_by_default_a_read_takes_the_writer(products, holds_writer):
    with transaction.atomic():
        products.count()
        assert holds_writer()


def test_atomic_requests_gives_no_warning_with_read_committed(read_committed):
    with changed(ATOMIC_REQUESTS=True):
        assert checks.run_checks() == []


def test_an_unknown_level_is_refused(products, login):
    options = {**login, "isolation_level": "repeatable read"}
    with changed(OPTIONS=options), pytest.raises(ImproperlyConfigured, match="'read committed'"):
        products.count()


@pytest.mark.parametrize("level", ["serializable", "read committed"])
@pytest.mark.parametrize("catches", [False, True])
def test_concurrently_runs_a_block_again_and_its_hook_once(
    products, login, connect, level, catches
):
    products.create(name="0")
    other, seen, hooks = connect(isolation_level=None), [], []

    @stockadedb.concurrently
    @transaction.atomic
    def add_one():
        seen.append(int(products.get().name))
        transaction.on_commit(lambda: hooks.append(1))
        if len(seen) == 1:
            contextvars.Context().run(other.execute, "UPDATE shop_product SET name = '10'")
        with contextlib.suppress(*[OperationalError] * catches):
            products.update(name=seen[-1] + 1)

    with changed(OPTIONS={**login, "isolation_level": level}):
        add_one()
    assert (seen, hooks, names_in(products)) == ([0, 10], [1], ["11"])


def migrate(*operations):
    migration = migrations.Migration("test", "shop")
    migration.operations = operations
    with connection.schema_editor() as editor:
        migration.apply(ProjectState(), editor)


@pytest.mark.parametrize("catches", [False, True])
def test_a_migration_beyond_a_limit_ends_with_the_remedy(products, catches):
    def fill(*_):
        products.create(name="pen")
        with contextlib.suppress(*[OperationalError] * catches):
            for _ in range(100):
                products.update(name="x" * 4_000_000)
        products.count()

    with pytest.raises(OperationalError, match=r"limit.*atomic = False") as raised:
        migrate(migrations.RunPython(fill))
    assert raised.value.__cause__.sqlite_errorname == "TRANSACTION_TOO_LARGE"
    assert not isinstance(raised.value.__cause__, stockadedb.RetryableError)
    assert not connection.in_atomic_block and names_in(products) == []


def test_no_other_error_of_a_migration_is_hidden(products):
    with pytest.raises(IntegrityError, match="UNIQUE"):
        migrate(migrations.RunPython(lambda *_: [products.create(name="pen") for _ in "12"]))
    with connection.cursor() as cursor:
        assert cursor.execute("PRAGMA foreign_keys").fetchone() == (1,)


@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ("SELECT 1", []),
        ("DELETE FROM shop_sample", []),
        ("CREATE INDEX spare ON shop_review (id); DROP TABLE IF EXISTS missing", []),
        ("UPDATE OR IGNORE main.[SHOP_review] SET id = id", ["shop_review"]),
        ('DELETE FROM "shop_product"', ["shop_review"]),
        ("DROP INDEX spare", ["shop_review"]),
        ("WITH one AS (SELECT 1) DELETE FROM shop_sample", [""]),
    ],
)
def test_a_migration_checks_what_it_may_have_changed(products, sql, expected):
    if sql.startswith("DROP INDEX"):
        migrate(migrations.RunSQL("CREATE INDEX IF NOT EXISTS spare ON shop_review (id)"))
    with CaptureQueriesContext(connection) as queries:
        migrate(migrations.RunSQL(sql))
    sent = " ".join(query["sql"] for query in queries)
    assert re.findall(r'foreign_key_check(?:\("(\w+))?', sent) == expected


@pytest.mark.parametrize(
    "sql",
    [
        "DELETE FROM shop_product",
        "UPDATE shop_review SET product_id = -1",
        "DROP TABLE shop_product",
        "INSERT INTO shop_sample DEFAULT VALUES",
    ],
)
def test_a_migration_that_leaves_an_orphan_is_rolled_back(products, sql):
    products.create(name="pen").review_set.create()
    with connection.cursor() as cursor:
        body = "BEGIN DELETE FROM shop_product; END"
        cursor.execute(f"CREATE TRIGGER clear AFTER INSERT ON shop_sample {body}")
        with pytest.raises(IntegrityError, match="invalid foreign key"):
            migrate(migrations.RunSQL(sql))
        cursor.execute("DROP TRIGGER clear")
    assert products.get().review_set.count() == 1
