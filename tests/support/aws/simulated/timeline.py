"""Simulated time, changes that finish later, and eventually consistent reads."""

import heapq
import time
from collections import defaultdict
from copy import deepcopy

KINDS = ("volume", "snapshot", "instance", "modification", "key", "alias", "setting")


class Clock:
    """Stands in for the `time` module: `sleep` advances it and returns at once.

    :ivar speed: simulated seconds that also pass in each real second.
    """

    def __init__(self):
        self.speed, self.slept, self._began = 0.0, 0.0, time.monotonic()

    def monotonic(self):
        return self.slept + (time.monotonic() - self._began) * self.speed

    def sleep(self, seconds):
        self.slept += seconds


class Timeline:
    """Every version of every resource, and the changes that are under way.

    :ivar current: kind -> ID -> the resource as it is. Call `publish` after changing one.
    :ivar lag_s: by kind, how old a response can be.
    :ivar immediate: while set, changes finish and show at once.
    """

    def __init__(self, clock, random, lag_s):
        self.clock, self._random = clock, random
        self.lag_s = dict.fromkeys(KINDS, lag_s)
        self.current = {kind: {} for kind in KINDS}
        self.immediate = False
        self._versions = {kind: defaultdict(list) for kind in KINDS}
        self._events, self._order, self._event_time = [], 0, None

    @property
    def now(self):
        return self.clock.monotonic() if self._event_time is None else self._event_time

    @property
    def is_idle(self):
        return not self._events

    def publish(self, kind, name, resource):
        """Record a new version of a resource, or with None its deletion."""
        if resource is None:
            self.current[kind].pop(name, None)
        else:
            self.current[kind][name] = resource
        since = float("-inf") if self.immediate else self.now
        self._versions[kind][name].append((since, deepcopy(resource)))

    def view(self, kind):
        """Return the resources of a kind as one replica has them: current, or up to `lag_s` old."""
        lag = 0 if self.immediate else self.lag_s[kind]
        then = self.now - lag * self._random.choice((0, self._random.random(), 1, 1))
        latest = {
            name: next((resource for since, resource in reversed(versions) if since <= then), None)
            for name, versions in self._versions[kind].items()
        }
        return {name: resource for name, resource in latest.items() if resource is not None}

    def later(self, most_s, finish):
        """Call *finish* after at least half of *most_s* seconds, and at most all."""
        if self.immediate:
            finish()
        else:
            due = self.now + self._random.uniform(most_s / 2, most_s)
            self._order += 1
            heapq.heappush(self._events, (due, self._order, finish))

    def catch_up(self):
        """Finish the changes that are due."""
        while self._events and self._events[0][0] <= self.clock.monotonic():
            self._event_time, _, finish = heapq.heappop(self._events)
            try:
                finish()
            finally:
                self._event_time = None

    def settle(self):
        """Advance the clock until every change has finished and shows everywhere."""
        while self._events:
            self.clock.sleep(max(0, self._events[0][0] - self.now) + 0.001)
            self.catch_up()
        self.clock.sleep(max(self.lag_s.values()) + 0.001)
