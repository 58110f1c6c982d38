"""Notices what can happen to a process between two calls: a fork, or a suspension."""

import os
import time

_fork_count = 0


def _count_fork() -> None:
    global _fork_count
    _fork_count += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)


def process_identity() -> tuple[int, int]:
    """Differs from that of every ancestor, but not from that of a sibling.

    A process can get the ID of an ancestor that has exited, and a fork in C runs no hook of Python.
    """
    return os.getpid(), _fork_count


class Stopwatch:
    """Measures the time since it was created, also in a process that is frozen."""

    def __init__(self) -> None:
        self._monotonic, self._wall = time.monotonic(), time.time()

    @property
    def seconds(self) -> float:
        """The monotonic clock stops during a suspension, and the wall clock can be set back."""
        return max(time.monotonic() - self._monotonic, time.time() - self._wall)
