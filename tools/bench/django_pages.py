"""Times pages of the Django project in the Python client's tests, with new and kept connections.

    stockade up --temporary -- build/python/bin/python tools/bench/django_pages.py

With PGDATABASE and libpq's other variables, it also times that PostgreSQL, through psycopg.
It adds the project's tables to each database. The subjects take turns in short slices.
"""

import os
import statistics
import sys
import time
from collections import defaultdict
from pathlib import Path

import django
from django.conf import settings
from django.contrib.auth import get_user_model
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.test import Client, RequestFactory

SLICE_COUNT = 20
#: The paths, and the number of requests in a slice.
PAGES = {
    "A view with one query": ("/first", 20),
    "The admin's list of 100 rows": ("/admin/shop/product/", 1),
    "The admin's edit page": ("/admin/shop/product/1/change/", 2),
}


class Router:
    alias = "default"

    def db_for_read(self, model, **hints):
        return self.alias

    db_for_write = db_for_read


def configure(router):
    """Returns the alias of each subject."""
    sys.path.append(str(Path(__file__).absolute().parents[2] / "clients/python/tests"))
    os.environ["DJANGO_SETTINGS_MODULE"] = "shop.settings"
    databases = {"Stockade": settings.DATABASES["default"]}
    if "PGDATABASE" in os.environ:
        engine = "django.db.backends.postgresql"
        databases["PostgreSQL"] = {"ENGINE": engine, "NAME": os.environ["PGDATABASE"]}
    subjects = {
        f"{name}, {kind} connection": {**database, "CONN_MAX_AGE": age}
        for name, database in databases.items()
        for kind, age in (("new", 0), ("kept", None))
    }
    settings.DATABASES.update(subjects)
    settings.DATABASE_ROUTERS = [router]
    django.setup()
    return list(subjects)


def prepare(alias):
    """Returns the cookie of an administrator."""
    from shop.models import Product

    call_command("migrate", database=alias, verbosity=0)
    products = [Product(id=number, name=f"product {number}") for number in range(1, 101)]
    Product.objects.bulk_create(products, ignore_conflicts=True)
    rights = {"is_staff": True, "is_superuser": True}
    client = Client()
    client.force_login(get_user_model().objects.get_or_create(username="bench", **rights)[0])
    return f"sessionid={client.cookies['sessionid'].value}"


def main():
    router, cookies, times = Router(), {}, defaultdict(list)
    for alias in configure(router):
        router.alias = alias
        cookies[alias] = prepare(alias)
    # Django's test client would keep every connection.
    application = get_wsgi_application()
    for page, (path, count) in PAGES.items():
        for alias in list(cookies) * SLICE_COUNT:
            router.alias = alias
            for _ in range(count):
                request = RequestFactory().get(path, HTTP_COOKIE=cookies[alias])
                start = time.perf_counter()
                response = application(request.environ, lambda *_: None)
                response.close()
                times[page, alias].append(time.perf_counter() - start)
                assert response.status_code == 200, response
    for (page, alias), seconds in times.items():
        print(f"{page:30} {alias:30} {1000 * statistics.median(seconds):7.2f} ms")


if __name__ == "__main__":
    main()
