"""Planted bugs and correct twins, as in pairs.py, for the kinds and the running broker that a test must ask for."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any, TypeVar

import pytest
from confluent_kafka import Message, TopicPartition
from pairs import IDS, consume, consumer_of, fill, protocols
from tidelog import Broker, start_broker

Test = TypeVar("Test", bound=Callable[..., None])


def pair(**options: Any) -> Callable[[Test], Test]:
    mark = pytest.mark.tidelog_under_faults(faults_max=4, require_faults=True, **options)
    return pytest.mark.parametrize(
        "is_correct", [pytest.param(False, id="bug", marks=mark), pytest.param(True, id="twin", marks=mark)]
    )


@pair(kinds=["backlog-rebalance"])
@protocols
def test_goes_on_with_its_backlog(tidelog: Broker, is_correct: bool, protocol: str) -> None:
    fill(tidelog)
    backlog: list[Message] = []
    handled: list[bytes | None] = []
    with closing(consumer_of(tidelog, protocol, **{"enable.auto.commit": False})) as consumer:

        def revoke(*_: object) -> None:
            consumer.commit(offsets=[TopicPartition("in", 0, len(set(handled)))], asynchronous=False)
            if is_correct:
                backlog.clear()

        def work() -> bool:
            backlog.extend(consumer.consume(10, 0.01))
            if backlog:
                time.sleep(0.2)
                handled.append(backlog.pop(0).value())
            return b"6" in handled

        consumer.subscribe(["in"], on_revoke=revoke)
        consume(consumer, backlog.append, work)
    assert handled == IDS


@pair(kinds=["second-member"])
@protocols
def test_drops_the_buffers_of_partitions_that_it_keeps(tidelog: Broker, is_correct: bool, protocol: str) -> None:
    tidelog.create_topic("in", partitions=2)
    for index, value in enumerate(IDS):
        tidelog.produce("in", value, partition=index % 2)
    buffers: dict[int | None, list[bytes | None]] = {}
    saved: set[bytes | None] = set()

    def keep(message: Message) -> None:
        buffers.setdefault(message.partition(), []).append(message.value())
        if message.value() in (b"5", b"6"):
            saved.update(buffers.pop(message.partition()))

    def revoke(_: object, revoked: list[TopicPartition]) -> None:
        for partition in [one.partition for one in revoked] if is_correct else [0, 1]:
            buffers.pop(partition, None)

    configs = {"partition.assignment.strategy": "cooperative-sticky"} if protocol == "classic" else {}
    with closing(consumer_of(tidelog, protocol, **configs, **{"enable.auto.commit": False})) as consumer:
        consumer.subscribe(["in"], on_revoke=revoke)
        consume(consumer, keep, lambda: {b"5", b"6"} <= saved)
    assert saved == set(IDS)


@pytest.fixture(scope="module")
def kafka() -> Iterator[Broker]:
    with start_broker() as broker:
        yield broker


@pytest.fixture(scope="module", params=["classic", "consumer"])
def received(kafka: Broker, request: pytest.FixtureRequest) -> Iterator[list[bytes | None]]:
    """An application that starts once."""
    kafka.reset()
    kafka.create_topic("in")
    values: list[bytes | None] = []
    stopped = threading.Event()

    def serve() -> None:
        with closing(consumer_of(kafka, request.param, **{"auto.commit.interval.ms": 100})) as consumer:
            consumer.subscribe(["in"])
            while not stopped.is_set():
                values.extend(message.value() for message in consumer.consume(10, 0.05) if not message.error())

    thread = threading.Thread(target=serve)
    thread.start()
    yield values
    stopped.set()
    thread.join()


@pair(broker="kafka")
def test_starts_once_and_counts_twice(kafka: Broker, received: list[bytes | None], is_correct: bool) -> None:
    received.clear()
    for value in IDS:
        kafka.produce("in", value)
    kafka.wait_for_lag("g", timeout=30)
    assert (list(dict.fromkeys(received)) if is_correct else received) == IDS
