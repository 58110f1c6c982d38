"""Finds the node that leads, or else the best of the others."""

import enum
import ssl
from collections.abc import Sequence
from concurrent.futures import Future, as_completed
from dataclasses import dataclass

from .exchange import Exchange, Loss, Node, in_thread
from .process import Stopwatch

#: A node that needs longer to say whether it is ready counts as down.
_PROBE_SECONDS_MAX = 2
#: A node's response has a few lines. A wrong URL could lead to one without an end.
_PROBE_BYTES_MAX = 65_536


class Health(enum.IntEnum):
    """What a probe can find, the best first."""

    LEADER = enum.auto()
    FOLLOWER = enum.auto()
    UNREADY = enum.auto()
    UNTRUSTED = enum.auto()
    DOWN = enum.auto()


@dataclass(frozen=True)
class Target:
    """A node, and what a probe found there."""

    node: Node
    health: Health
    reason: str = ""


def find_target(nodes: Sequence[Node], context: ssl.SSLContext, seconds_max: float) -> Target:
    """Returns the leader as soon as it answers, or else the first of the healthiest nodes."""
    seconds = min(seconds_max, _PROBE_SECONDS_MAX)
    probes = [_start_probe(node, context, seconds) for node in nodes]
    for probe in as_completed(probes):
        if probe.result().health == Health.LEADER:
            return probe.result()
    return min((probe.result() for probe in probes), key=lambda target: target.health)


def _start_probe(node: Node, context: ssl.SSLContext, seconds: float) -> Future[Target]:
    """Asks `/readyz`, which needs no login."""

    def probe() -> Target:
        age = Stopwatch()
        for path, health in ("/readyz?leader", Health.LEADER), ("/readyz", Health.FOLLOWER):
            exchange = Exchange(node, context, path, {}, bytes_max=_PROBE_BYTES_MAX)
            result = exchange.wait(seconds - age.seconds) or exchange.abandon("no response")
            if isinstance(result, Loss):
                health = Health.UNTRUSTED if result.is_tls_failure else Health.DOWN
                return Target(node, health, result.reason)
            if result.status == 200:
                return Target(node, health)
        return Target(node, Health.UNREADY)

    return in_thread(probe)
