"""Remembers the brokers that `Naru-Leader` has named, so that later requests need no forwarding."""

import re
from collections.abc import Awaitable, Callable, Sequence
from time import monotonic
from typing import Literal, get_args

from ._runtime import spawn

FollowLeader = Literal["listed", "any", "none"]

# How long the result of a probe, or a failure, decides whether an address is used for further resources.
VERDICT_S = 30
ROUTES_MAX = 1_000
# A group and a queue each have one coordinator. A topic has a leader if one broker leads all of its partitions.
_RESOURCE = re.compile(r"/v1/((groups|queues)/[^/?]+|topics/[^/?]+/(queues/[^/?]+|partitions/\d+|records|keys))")
_ADDRESS = re.compile(r"https?://[^\s@?#]+")


class LeaderRoutes:
    """Belongs to the I/O thread. Invariant: a route leads only to an allowed address that has answered a probe."""

    def __init__(self, policy: FollowLeader, listed: Sequence[str], probe: Callable[[str], Awaitable[bool]]) -> None:
        if policy not in get_args(FollowLeader):
            raise ValueError(f'follow_leader must be "listed", "any" or "none", got {policy!r}')
        self._policy = policy
        self._listed = listed
        self._probe = probe
        self._routes: dict[str, str] = {}
        # Whether each address works, and until when that holds.
        self._verdicts: dict[str, tuple[bool, float]] = {}

    def url_for(self, path: str) -> str | None:
        resource = _RESOURCE.match(path) if self._routes else None
        return self._routes.get(resource[0]) if resource else None

    def note_hint(self, path: str, named: str | None) -> None:
        """Takes the header of a successful response. The leader itself sends none."""
        if named is None or (resource := _RESOURCE.match(path)) is None:
            return
        self._routes.pop(resource[0], None)
        url = named.rstrip("/")
        if not self._is_allowed(url):
            return
        works, until = self._verdicts.get(url, (False, 0))
        if monotonic() >= until:
            self._verdicts[url] = False, monotonic() + VERDICT_S
            spawn(self._follow_after_probe(resource[0], url))
        elif works:
            self._add(resource[0], url)

    def note_failure(self, url: str) -> None:
        self._verdicts[url] = False, monotonic() + VERDICT_S
        self._routes = {resource: other for resource, other in self._routes.items() if other != url}

    def _is_allowed(self, url: str) -> bool:
        loses_tls = url.startswith("http:") and any(listed.startswith("https:") for listed in self._listed)
        if loses_tls or self._policy == "none":
            return False
        return url in self._listed or (self._policy == "any" and _ADDRESS.fullmatch(url) is not None)

    async def _follow_after_probe(self, resource: str, url: str) -> None:
        if await self._probe(url):
            self._verdicts[url] = True, monotonic() + VERDICT_S
            self._add(resource, url)

    def _add(self, resource: str, url: str) -> None:
        if len(self._routes) >= ROUTES_MAX:
            del self._routes[next(iter(self._routes))]
        self._routes[resource] = url
