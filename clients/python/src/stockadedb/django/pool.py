"""Lets a new connection continue with the leader, the sockets and the TLS context of a closed one.

By default, Django connects for each request. Pragmas and transactions belong to the `Session`,
which is always new.
"""

import contextlib
from collections import defaultdict
from collections.abc import Sequence

from ..cluster import Cluster
from ..connection import Connection
from ..credentials import Credentials, Login

#: For each login. It bounds the sockets that remain after a burst of requests.
_IDLE_COUNT_MAX = 32

#: It needs no lock, which a fork could copy while it is held: `append` and `pop` are atomic.
_idle: defaultdict[object, list[Cluster]] = defaultdict(list)


class PooledConnection(Connection):
    def _cluster_for(self, urls: Sequence[str], login: Login) -> Cluster:
        idle = _idle[tuple(urls), login]
        with contextlib.suppress(IndexError):
            return idle.pop()
        return _PooledCluster(urls, Credentials(login), idle)


class _PooledCluster(Cluster):
    def __init__(self, urls: Sequence[str], credentials: Credentials, idle: list[Cluster]) -> None:
        super().__init__(urls, credentials)
        self._idle = idle

    def close(self) -> None:
        if len(self._idle) < _IDLE_COUNT_MAX:
            self._idle.append(self)
        else:
            super().close()
