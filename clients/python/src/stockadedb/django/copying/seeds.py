"""Finds out which rows `migrate` makes, such as permissions and those of data migrations."""

import contextlib
import io
from collections.abc import Iterator
from typing import Any

from django.apps import apps
from django.core.management import call_command
from django.db import connections
from django.db.backends.sqlite3.base import DatabaseWrapper


@contextlib.contextmanager
def newly_migrated(alias: str) -> Iterator[Any]:
    """Yields a database in memory that has been migrated under the alias.

    Meanwhile every alias leads there, because a data migration often writes to the default one,
    which may be the source.
    """
    real = {name: connections[name] for name in connections}
    changes = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:", "OPTIONS": {}}
    scratch = DatabaseWrapper({**real[alias].settings_dict, **changes}, alias)
    try:
        for name in real:
            connections[name] = scratch
        with contextlib.redirect_stdout(io.StringIO()):
            call_command("migrate", database=alias, run_syncdb=True, interactive=False, verbosity=0)
        yield scratch
    finally:
        for name, connection in real.items():
            connections[name] = connection
        if scratch.connection is not None:
            scratch.connection.close()
        if apps.is_installed("django.contrib.contenttypes"):
            apps.get_model("contenttypes", "ContentType").objects.clear_cache()
