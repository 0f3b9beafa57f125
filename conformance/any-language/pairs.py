"""Planted bugs for librdkafka, each with a correct twin. python.test.ts expects each bug to fail under a fault."""

import time
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaException, Message, Producer
from tidelog import Broker

IDS = [b"1", b"2", b"3", b"4", b"5", b"6"]

pytestmark = pytest.mark.parametrize(
    "is_correct",
    [
        pytest.param(False, id="bug", marks=pytest.mark.tidelog_under_faults(faults_max=4)),
        pytest.param(True, id="twin", marks=pytest.mark.tidelog_under_faults(faults_max=8)),
    ],
)
protocols = pytest.mark.parametrize("protocol", ["classic", "consumer"])


def producer_of(broker: Broker, **configs: Any) -> Producer:
    return Producer({"bootstrap.servers": broker.bootstrap, "log_level": 0, **configs})


def consumer_of(broker: Broker, protocol: str = "classic", **configs: Any) -> Consumer:
    common = {"group.id": "g", "auto.offset.reset": "earliest", "group.protocol": protocol, "log_level": 0}
    return Consumer({"bootstrap.servers": broker.bootstrap, **common, **configs})


def fill(broker: Broker) -> None:
    broker.create_topic("in")
    for value in IDS:
        broker.produce("in", value)


def consume(consumer: Consumer, handle: Callable[[Message], object], is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 30
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError
        message = consumer.poll(0.05)
        if message is not None and not message.error():
            handle(message)


@protocols
def test_counts_twice(tidelog: Broker, is_correct: bool, protocol: str) -> None:
    fill(tidelog)
    counted: list[bytes | None] = []

    def count(message: Message) -> None:
        if not (is_correct and message.value() in counted):
            counted.append(message.value())

    with closing(consumer_of(tidelog, protocol)) as consumer:
        consumer.subscribe(["in"])
        consume(consumer, count, lambda: b"6" in counted)
    assert counted == IDS


@protocols
def test_drops_a_committed_buffer(tidelog: Broker, is_correct: bool, protocol: str) -> None:
    fill(tidelog)
    buffer: list[bytes | None] = []
    saved: set[bytes | None] = set()
    with closing(consumer_of(tidelog, protocol, **{"enable.auto.commit": not is_correct})) as consumer:

        def keep(message: Message) -> None:
            buffer.append(message.value())
            if message.value() in (b"3", b"6"):
                saved.update(buffer)
                buffer.clear()
                with suppress(KafkaException):
                    consumer.commit(message=message, asynchronous=False)

        consumer.subscribe(["in"], on_assign=lambda *_: buffer.clear())
        consume(consumer, keep, lambda: b"6" in saved)
    assert saved == set(IDS)


def test_is_not_idempotent(tidelog: Broker, is_correct: bool) -> None:
    tidelog.create_topic("out")
    producer = producer_of(tidelog, **{"enable.idempotence": is_correct, "compression.type": "lz4"})
    for value in IDS:
        producer.produce("out", value * 100)
        producer.flush()
    assert [record.value for record in tidelog.read("out")] == [value * 100 for value in IDS]


def test_gives_up_at_the_first_error(tidelog: Broker, is_correct: bool) -> None:
    tidelog.create_topic("out")
    producer = producer_of(tidelog, retries=10 if is_correct else 0)
    for value in IDS:
        producer.produce("out", value)
        producer.flush()
    assert {record.value for record in tidelog.read("out")} == set(IDS)


def test_relies_on_an_order_across_partitions(tidelog: Broker, is_correct: bool) -> None:
    tidelog.create_topic("in", partitions=2)
    seen: list[bytes] = []
    with closing(consumer_of(tidelog, "classic", **{"fetch.wait.max.ms": 10})) as consumer:
        consumer.subscribe(["in"])
        tidelog.produce("in", b"1", partition=0)
        consume(consumer, lambda message: seen.append(message.value() or b""), lambda: bool(consumer.assignment()))
        # The second update follows a little later, which is enough as long as no partition is late.
        later = time.monotonic() + 1.5
        consume(
            consumer,
            lambda message: seen.append(message.value() or b""),
            lambda: bool(seen) or time.monotonic() > later,
        )
        tidelog.produce("in", b"2", partition=1)
        consume(consumer, lambda message: seen.append(message.value() or b""), lambda: len(set(seen)) == 2)
    assert (max(seen) if is_correct else list(dict.fromkeys(seen))[-1]) == b"2"


def test_commits_outside_its_transaction(tidelog: Broker, is_correct: bool) -> None:
    fill(tidelog)
    tidelog.create_topic("out")
    producer = producer_of(tidelog, **{"transactional.id": "copier"})
    producer.init_transactions()
    copied: set[bytes | None] = set()
    with closing(consumer_of(tidelog, "classic", **{"enable.auto.commit": False})) as consumer:

        def copy(message: Message) -> None:
            producer.begin_transaction()
            producer.produce("out", message.value())
            try:
                if is_correct:
                    position = consumer.position(consumer.assignment())
                    producer.send_offsets_to_transaction(position, consumer.consumer_group_metadata())
                producer.commit_transaction()
            except KafkaException:
                producer.abort_transaction()
                return
            copied.add(message.value())
            if not is_correct:
                with suppress(KafkaException):
                    consumer.commit(message=message, asynchronous=False)

        consumer.subscribe(["in"])
        consume(consumer, copy, lambda: b"6" in copied)
    assert [record.value for record in tidelog.read("out", committed=True)] == IDS
