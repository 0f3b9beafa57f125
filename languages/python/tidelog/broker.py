"""The calls of an embedded broker, with Python's names and types."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from tidelog.server import Server, TidelogError

_Result = TypeVar("_Result")
_POLL_SECONDS = 0.02


@dataclass(frozen=True)
class Record:
    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]


class Broker:
    """A running broker or cluster. Each method raises `TidelogError` if the broker refuses it."""

    def __init__(self, server: Server, addresses: Mapping[str, Any]) -> None:
        self._server = server
        self._has_ended = False
        self.addresses = addresses
        """All addresses, as `tidelog test-server` prints them."""
        self.bootstrap: str = addresses["bootstrap"]
        """The value for `bootstrap.servers`."""

    @property
    def schema_registry(self) -> str:
        """The URL of the schema registry."""
        if "schemaRegistry" not in self.addresses:
            raise TidelogError("REFUSED", "The schema registry needs the option http.")
        return str(self.addresses["schemaRegistry"])

    def call(self, name: str, *args: Any, broker: int | None = None) -> Any:
        """Any call of `tidelog test-server`, as in `call("faults.once", "Produce", {"drop": True})`."""
        if self._has_ended:
            # The server may already run the next test's broker.
            raise TidelogError("CLOSED", "This broker has ended with its test or its `with` block.")
        result = self._server.call(name, *args, broker=broker)
        if name == "newBroker":
            self.addresses, self.bootstrap = result, result["bootstrap"]
        return result

    def create_topic(
        self, name: str, *, partitions: int | None = None, configs: Mapping[str, str | int | bool] | None = None
    ) -> None:
        self.call("createTopic", name, _given(partitions=partitions, configs=configs and dict(configs)))

    def delete_topic(self, name: str) -> None:
        self.call("deleteTopic", name)

    def produce(
        self,
        topic: str,
        value: str | bytes | None,
        *,
        key: str | bytes | None = None,
        headers: Mapping[str, str | bytes | None] | Sequence[tuple[str, str | bytes | None]] = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
    ) -> tuple[int, int]:
        """Writes one record to a topic that exists, and returns its partition and offset."""
        pairs = headers.items() if isinstance(headers, Mapping) else headers
        listed = [{"key": name, **_field("value", content)} for name, content in pairs]
        record = {**_field("key", key), **_field("value", value), **_given(headers=listed, timestampMs=timestamp_ms)}
        [place] = self.call("produce", topic, record, _given(partition=partition))
        return place["partition"], place["offset"]

    def read(
        self,
        topic: str,
        *,
        count: int | None = None,
        partition: int | None = None,
        committed: bool = False,
        timeout: float = 10,
    ) -> list[Record]:
        """Returns the topic's records. With `count`, waits up to `timeout` seconds for that many."""
        isolation = "committed" if committed else None
        options = _given(count=count, partition=partition, isolation=isolation, timeoutMs=round(timeout * 1000))
        return [
            Record(
                topic,
                one["partition"],
                one["offset"],
                one["timestampMs"],
                _bytes(one, "key"),
                _bytes(one, "value"),
                [(header["key"], _bytes(header, "value")) for header in one["headers"]],
            )
            for one in self.call("read", topic, options)
        ]

    def wait_for_lag(
        self, group: str, lag: int = 0, *, topics: Sequence[str] | None = None, timeout: float = 10
    ) -> None:
        """Waits up to `timeout` seconds until the group has committed all but `lag` records."""
        self.call("waitForLag", group, lag, _given(topics=topics, timeoutMs=round(timeout * 1000)))

    async def read_async(
        self,
        topic: str,
        *,
        count: int | None = None,
        partition: int | None = None,
        committed: bool = False,
        timeout: float = 10,
    ) -> list[Record]:
        """As `read`, but the event loop and other calls go on while it waits."""
        if count is None:
            return await asyncio.to_thread(self.read, topic, partition=partition, committed=committed)
        if not isinstance(count, int) or count < 1:
            raise TidelogError("USAGE", f"count must be a whole number from 1 on, not {count!r}.")

        def check() -> list[Record]:
            try:
                records = self.read(topic, partition=partition, committed=committed)
            except TidelogError as error:
                if error.code != "NOT_FOUND":
                    raise
                raise TidelogError("TIMED_OUT", f"After 0 ms the read still fails: {error.args[1]}") from None
            if len(records) < count:
                raise TidelogError("TIMED_OUT", f"After 0 ms the topic {topic} has {len(records)} of {count} records.")
            return records[:count]

        return await _poll(check, timeout)

    async def wait_for_lag_async(
        self, group: str, lag: int = 0, *, topics: Sequence[str] | None = None, timeout: float = 10
    ) -> None:
        """As `wait_for_lag`, but the event loop and other calls go on while it waits."""
        await _poll(lambda: self.wait_for_lag(group, lag, topics=topics, timeout=0), timeout)

    def advance_clock(self, seconds: float) -> None:
        """Moves the broker's clock forward, for retention and delayed jobs."""
        if not isinstance(seconds, int | float) or not 0 <= seconds < math.inf:
            raise TidelogError("USAGE", f"advance_clock needs a number of seconds from 0 on, not {seconds!r}.")
        self.call("clock.advance", round(seconds * 1000))

    def snapshot(self) -> int:
        return int(self.call("snapshot"))

    def reset(self, snapshot: int | None = None) -> None:
        """Empties the broker, or restores a snapshot. Its address and its clients' connections stay."""
        self.call("reset", snapshot)


@contextlib.contextmanager
def start_broker(**options: Any) -> Iterator[Broker]:
    """Runs a broker without pytest's fixture. It takes the options of `tidelog test-server`."""
    with contextlib.closing(Server(options)) as server, lend(server, server.addresses) as broker:
        yield broker


@contextlib.contextmanager
def lend(server: Server, addresses: Mapping[str, Any]) -> Iterator[Broker]:
    """Gives a `Broker` that refuses calls after the block."""
    broker = Broker(server, addresses)
    try:
        yield broker
    finally:
        broker._has_ended = True


async def _poll(check: Callable[[], _Result], timeout: float) -> _Result:
    """Repeats a check that times out at once. One long call would hold up all others, also those of the event loop."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            return await asyncio.to_thread(check)
        except TidelogError as error:
            if error.code != "TIMED_OUT":
                raise
            if time.monotonic() >= deadline:
                raise TidelogError(error.code, error.args[1].replace("After 0 ms", f"After {timeout} s")) from None
        await asyncio.sleep(_POLL_SECONDS)


def _given(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def _field(name: str, content: str | bytes | None) -> dict[str, str | None]:
    return {f"{name}Base64": base64.b64encode(content).decode()} if isinstance(content, bytes) else {name: content}


def _bytes(fields: Mapping[str, str | None], name: str) -> bytes | None:
    text, encoded = fields.get(name), fields.get(f"{name}Base64")
    if encoded is not None:
        return base64.b64decode(encoded)
    return None if text is None else text.encode()
