"""An example service that adds up each customer's orders."""

import json
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from confluent_kafka import Consumer


@contextmanager
def run_totals(bootstrap: str) -> Iterator[Counter[str]]:
    totals: Counter[str] = Counter()
    # Kafka may deliver a record again, so the service remembers how far it has counted.
    counted: dict[int | None, int] = {}
    settings = {"group.id": "totals", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 100}
    consumer = Consumer({"bootstrap.servers": bootstrap, "enable.auto.offset.store": False, **settings})
    stopping = threading.Event()

    def consume() -> None:
        while not stopping.is_set():
            record = consumer.poll(0.05)
            if record is None or record.error():
                continue
            offset = record.offset() or 0
            if offset > counted.get(record.partition(), -1):
                counted[record.partition()] = offset
                totals[(record.key() or b"").decode()] += json.loads(record.value() or b"")["amount"]
            if consumer.assignment():
                consumer.store_offsets(record)

    consumer.subscribe(["orders"])
    thread = threading.Thread(target=consume)
    thread.start()
    try:
        yield totals
    finally:
        stopping.set()
        thread.join()
        consumer.close()
