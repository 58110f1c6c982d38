"""Gives tests a local SQLite database, as Django's own backend does.

Nothing marks a node as temporary, and tests delete all rows. So before the runner does anything
with an alias, that alias loses its login for the rest of the process.
"""

from typing import Any

from django.db.backends.sqlite3 import creation

#: A key of an alias's settings, which all threads share and all parallel workers receive.
IS_LOCAL = "STOCKADE_IS_LOCAL"


class DatabaseCreation(creation.DatabaseCreation):
    def create_test_db(self, *arguments: Any, **options: Any) -> Any:
        self._leave_cluster()
        return super().create_test_db(*arguments, **options)

    def set_as_test_mirror(self, primary_settings_dict: Any) -> None:
        self._leave_cluster()
        super().set_as_test_mirror(primary_settings_dict)

    def setup_worker_connection(self, _worker_id: int) -> None:
        self._leave_cluster()
        super().setup_worker_connection(_worker_id)

    def _leave_cluster(self) -> None:
        self.connection.settings_dict.update({IS_LOCAL: True, "OPTIONS": {}})
