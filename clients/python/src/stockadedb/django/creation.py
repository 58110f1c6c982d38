"""Gives tests a local SQLite database, as Django's own backend does.

Nothing marks a node as temporary, and tests delete all rows. So before the runner does anything
with an alias, that alias loses its login for the rest of the process.
"""

import re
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

    def _get_test_db_name(self) -> Any:
        """pytest-django names a file for each xdist worker, unless the engine is Django's own."""
        settings = self.connection.settings_dict
        invented = rf"test_{re.escape(str(settings['NAME']))}_(.+_)?gw\d+"
        if re.fullmatch(invented, str(settings["TEST"]["NAME"])):
            settings["TEST"]["NAME"] = None
        return super()._get_test_db_name()

    def _leave_cluster(self) -> None:
        self.connection.settings_dict.update({IS_LOCAL: True, "OPTIONS": {}})
