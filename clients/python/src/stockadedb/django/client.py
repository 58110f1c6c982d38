"""Runs `stockade shell` for `manage.py dbshell`."""

import pathlib
import subprocess
import tempfile
from collections.abc import Sequence

from django.db.backends.base.client import BaseDatabaseClient

from ..cluster import Cluster
from ..connection import url_list_from
from ..credentials import Credentials, Login

_SEARCH_SECONDS_MAX = 5
_FILE_OPTIONS = {"ca": "--ca", "cert": "--certificate", "key": "--key"}


class DatabaseClient(BaseDatabaseClient):
    executable_name = "stockade"

    def runshell(self, parameters: Sequence[str]) -> None:
        options = self.connection.get_connection_params()
        login = Login(*map(options.get, Login._fields))
        credentials = Credentials(login)
        credential = credentials.current()
        # The shell takes one node, so it needs one that is up.
        cluster = Cluster(url_list_from(options["urls"]), credentials)
        url = cluster.target(credential.context, _SEARCH_SECONDS_MAX).node.url
        cluster.close()
        command = [self.executable_name, "shell", "--server", url]
        files = login._replace(key=login.key or login.cert)._asdict()
        command += [f"{flag}={files[name]}" for name, flag in _FILE_OPTIONS.items() if files[name]]
        with tempfile.TemporaryDirectory() as directory:
            if credential.token is not None:
                # Other users can read the arguments of a process.
                token_file = pathlib.Path(directory, "token")
                token_file.touch(0o600)
                token_file.write_text(credential.token)
                command.append(f"--token-file={token_file}")
            subprocess.run([*command, *parameters], check=True)
