"""`manage.py copydata SOURCE`: moves a project from SQLite or PostgreSQL into a cluster."""

import time
from argparse import ArgumentParser
from typing import Any

from django.apps import apps
from django.core.management import BaseCommand, CommandError
from django.db import DEFAULT_DB_ALIAS, Error, connections, models, router
from django.db.migrations.executor import MigrationExecutor
from django.db.migrations.recorder import MigrationRecorder

from ...base import DatabaseWrapper
from ...copying.seeds import newly_migrated
from ...copying.source import all_rows, last_key_of, snapshot_of, steps_of
from ...copying.target import Target

_PROGRESS_SECONDS = 5


class Command(BaseCommand):
    help = (
        "Copies the rows of all models from a SQLite or PostgreSQL database into a migrated "
        "Stockade cluster, with their keys and sequences. After a failure, run it again."
    )

    def add_arguments(self, parser: ArgumentParser) -> None:
        aliases = tuple(connections)
        parser.add_argument("source", choices=aliases, help="The alias to copy from.")
        parser.add_argument(
            "--database",
            choices=aliases,
            default=DEFAULT_DB_ALIAS,
            help='The alias of the cluster. Defaults to "default".',
        )

    def handle(self, source: str, database: str, verbosity: int, **_: Any) -> None:
        self._source, self._cluster = connections[source], connections[database]
        self._target, self._verbosity = Target(self._cluster), verbosity
        self._check_databases()
        tables = self._choose_tables()
        counts = {table: self._target.count(table) for table in tables}
        self._refuse_other_rows(tables, counts)
        self._target.begin(counts)
        try:
            # Keys may form cycles, and a step may refer to a later one.
            with self._cluster.constraint_checks_disabled(), snapshot_of(self._source):
                total = sum(self._copy(model, counts[table]) for table, model in tables.items())
            self._report("Checking foreign keys")
            for table in tables:
                self._cluster.check_constraints([table])
            self._target.finish()
        except (Error, CommandError) as error:
            raise CommandError(
                f"{error}\nThe copy is incomplete. Remove the cause, and run this command again."
            ) from error
        self._report(f"Copied {total:,} rows of {len(tables)} tables. The counts are equal.")

    def _check_databases(self) -> None:
        if not isinstance(self._cluster, DatabaseWrapper):
            raise CommandError(
                f"The alias {self._cluster.alias} is no Stockade cluster. Name one with --database."
            )
        is_cluster = isinstance(self._source, DatabaseWrapper)
        if is_cluster or self._source.vendor not in ("sqlite", "postgresql"):
            raise CommandError(
                f"The source must be SQLite or PostgreSQL, not {self._source.display_name}."
            )
        for connection in self._source, self._cluster:
            executor = MigrationExecutor(connection)
            if plan := executor.migration_plan(executor.loader.graph.leaf_nodes()):
                raise CommandError(
                    f"The database {connection.alias} lacks the migration {plan[0][0]}. "
                    f"Run: manage.py migrate --database {connection.alias}"
                )

    def _choose_tables(self) -> dict[str, Any]:
        """Returns the model of each table that both databases have."""
        theirs, ours = set(self._source.introspection.table_names()), self._target.tables()
        tables = {}
        everything = apps.get_models(include_auto_created=True)
        # A model that is not managed may show only some columns of another's table.
        for model in sorted(everything, key=lambda model: model._meta.managed):
            table = model._meta.db_table
            is_allowed = router.allow_migrate_model(self._cluster.alias, model)
            if is_allowed and not model._meta.proxy and table in theirs and table in ours:
                tables[table] = model
        if others := theirs - {*tables, MigrationRecorder.Migration._meta.db_table}:
            self.stderr.write(
                "Not copied, because no model has an ordinary table of that name in the cluster: "
                + ", ".join(sorted(others))
            )
        return tables

    def _refuse_other_rows(self, tables: dict[str, Any], counts: dict[str, int]) -> None:
        alias, recorded = self._cluster.alias, self._target.recorded_counts()
        found = {
            table: _extent_of(model, alias)
            for table, model in tables.items()
            if counts[table] > recorded.get(table, 0)
        }
        if not found:
            return
        self._report("Migrating a database in memory, to see which rows that makes")
        with newly_migrated(alias):
            made = {table: _extent_of(tables[table], alias) for table in found}
        others = [
            table
            for table, (count, key) in found.items()
            if count > made[table][0] or key > made[table][1]
        ]
        if others:
            raise CommandError(
                "These tables of the cluster have rows that neither migrate nor an incomplete copy "
                f"made: {', '.join(others)}. Nothing was changed. If the cluster may lose all its "
                f"rows, first run: manage.py flush --database {self._cluster.alias}"
            )

    def _copy(self, model: Any, old_count: int) -> int:
        table = model._meta.db_table
        expected = int(all_rows(model, self._source.alias).count())
        copied, reported = 0, time.monotonic()
        try:
            if old_count:
                self._target.empty(model)
            for rows in steps_of(model, self._source, self._cluster):
                self._target.insert(model, rows)
                copied += len(rows)
                if time.monotonic() > reported + _PROGRESS_SECONDS:
                    self._report(f"{table}: {copied:,} of {expected:,} rows")
                    reported = time.monotonic()
            if model._meta.auto_field is not None:
                self._target.continue_keys_after(table, last_key_of(model, self._source))
        except Error as error:
            raise CommandError(f"{table}, after {copied:,} rows: {error}") from error
        if (count := self._target.count(table)) != expected:
            raise CommandError(f"{table} has {count:,} rows, but {expected:,} in the source")
        self._report(f"{table}: {count:,} of {expected:,} rows")
        return count

    def _report(self, line: str) -> None:
        if self._verbosity:
            self.stdout.write(line)
            self.stdout.flush()


def _extent_of(model: Any, alias: str) -> tuple[int, int]:
    """The number of rows, and the greatest automatic key. Other values may be random, or times."""
    rows = all_rows(model, alias)
    key = model._meta.auto_field and rows.aggregate(key=models.Max("pk"))["key"]
    return rows.count(), key or 0
