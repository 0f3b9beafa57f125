"""The agent of aiokafka, which lives on an event loop: one thread has it, and whoever asks waits for it there, within a time."""

import asyncio
import concurrent.futures
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, TypeVar

import aiokafka
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka import errors as their
from aiokafka.abc import ConsumerRebalanceListener
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic, RecordsToDelete
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.coordinator.assignors.range import RangePartitionAssignor
from aiokafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
from aiokafka.helpers import create_ssl_context

from agent import (
    EARLIEST,
    LATEST,
    REBALANCE_MS,
    REQUEST_BYTES_MAX,
    STEPPED_MS,
    TRANSACTION_MS,
    TRANSFORM_SESSION_MS,
    VERB_SECONDS,
    Client,
    Joining,
    Member,
    Overheard,
    Record,
    Security,
    complain,
    ignoring_failure,
    record_of,
    serve,
)
from errors import Failure, Unsupported, name_of

ASSIGNORS = {"range": RangePartitionAssignor, "roundrobin": RoundRobinPartitionAssignor}

# A member does not come back from these.
ENDINGS = (
    their.InconsistentGroupProtocolError,
    their.InvalidSessionTimeoutError,
    their.InvalidGroupIdError,
    their.GroupAuthorizationFailedError,
    their.TopicAuthorizationFailedError,
)

# Of a config that is set on the topic itself.
TOPIC_CONFIG = 1

# For one request, and for all that a record may take.
REQUEST_MS = 15_000
ASK_SECONDS = VERB_SECONDS - 1
CLOSE_SECONDS = 3.0
# What a library is given to end what it was told to.
CANCEL_SECONDS = 0.5

# Records under way before a bulk producer waits for the first of them.
UNDER_WAY_MAX = 10_000

T = TypeVar("T")


class EventLoop:
    """One for all clients of the process."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def run(self, ask: Callable[[], Awaitable[T]], seconds: float = ASK_SECONDS) -> T:
        """What `ask` gives or raises on the loop. aiokafka has no limits of its own for most of what it waits for: what
        takes longer is cancelled."""

        async def asked() -> T:
            return await ask()

        outcome = asyncio.run_coroutine_threadsafe(asked(), self._loop)
        try:
            return outcome.result(max(0.0, seconds))
        except concurrent.futures.TimeoutError as late:
            if outcome.done():
                raise
            outcome.cancel()
            raise Failure("REQUEST_TIMED_OUT", f"nothing came of it within {seconds:.1f} s") from late


def failure_of(error: Exception) -> Failure:
    if isinstance(error, their.BrokerResponseError) and error.errno >= 0:
        return Failure(name_of(error.errno), str(error))
    if isinstance(error, their.ProducerFenced):
        return Failure("PRODUCER_FENCED", str(error))
    if isinstance(error, (their.KafkaTimeoutError, TimeoutError)):
        return Failure("REQUEST_TIMED_OUT", repr(error))
    if isinstance(error, (their.KafkaConnectionError, their.NodeNotReadyError)):
        return Failure("NETWORK_EXCEPTION", repr(error))
    return Failure("CLIENT", repr(error))


def raise_code(code: int, message: str | None) -> None:
    """Most answers to admin requests are handed on as they came, with their errors."""
    if code != 0:
        raise Failure(name_of(code), message or "")


def login_config(security: Security | None) -> dict[str, Any]:
    if security is None:
        return {}
    return {
        "security_protocol": "SASL_SSL",
        "ssl_context": create_ssl_context(cafile=security.ca),
        "sasl_mechanism": security.mechanism,
        "sasl_plain_username": security.user,
        "sasl_plain_password": security.password,
    }


class Aiokafka(Client):
    name = "aiokafka"
    version = aiokafka.__version__

    def __init__(self) -> None:
        self.loop = EventLoop()
        self._admin_client: AIOKafkaAdminClient | None = None
        self._producers: dict[tuple[str, int, bool], AIOKafkaProducer] = {}
        self._transactional: AIOKafkaProducer | None = None
        self._transaction_open = False

    def config(self) -> dict[str, Any]:
        return {
            "bootstrap_servers": self.bootstrap,
            "request_timeout_ms": REQUEST_MS,
            "retry_backoff_ms": 100,
            **login_config(self.security),
        }

    def login(self, security: Security, until: float) -> None:
        async def visit() -> None:
            admin = AIOKafkaAdminClient(**{**self.config(), **login_config(security)})
            try:
                await admin.start()
            finally:
                await admin.close()

        # Why it has no connection, it tells its log only.
        with Overheard("aiokafka") as overheard:
            try:
                self.loop.run(visit, until - time.monotonic())
            except their.KafkaConnectionError as refused:
                code = "SASL_AUTHENTICATION_FAILED" if "[Error 58]" in overheard.first else "CLIENT"
                raise Failure(code, overheard.first or str(refused)) from refused

    def _ask(self, ask: Callable[[AIOKafkaAdminClient], Awaitable[T]]) -> T:
        async def asked() -> T:
            if self._admin_client is None:
                admin = AIOKafkaAdminClient(**self.config())
                await admin.start()
                self._admin_client = admin
            return await ask(self._admin_client)

        return self.loop.run(asked)

    def close(self) -> None:
        for producer in [*self._producers.values(), self._transactional]:
            if producer is not None:
                ignoring_failure(lambda each=producer: self.loop.run(each.stop, CANCEL_SECONDS))
        if self._admin_client is not None:
            self.loop.run(self._admin_client.close, CANCEL_SECONDS)

    def failure(self, error: Exception) -> Failure:
        return failure_of(error)

    def create_topic(self, topic: str, partitions: int, configs: dict[str, str]) -> None:
        new = NewTopic(topic, num_partitions=partitions, replication_factor=1, topic_configs=configs)
        for _topic, code, message in self._ask(lambda admin: admin.create_topics([new])).topic_errors:
            raise_code(code, message)

    def partitions_of(self, topic: str) -> int:
        # Of all topics: asked for one by its name, the library would have it made.
        for found in self._ask(lambda admin: admin.describe_topics()):
            if found["topic"] == topic:
                raise_code(found["error_code"], None)
                return len(found["partitions"])
        raise their.UnknownTopicOrPartitionError(topic)

    def create_partitions(self, topic: str, total: int) -> None:
        self._ask(lambda admin: admin.create_partitions({topic: NewPartitions(total)}))

    def alter_configs(self, topic: str, values: dict[str, str]) -> None:
        # It has AlterConfigs only, which takes away what it is not told again.
        kept = {name: value for name, value, source in self._configs_of(topic, None) if source == TOPIC_CONFIG}
        resource = ConfigResource(ConfigResourceType.TOPIC, topic, {**kept, **values})
        for answer in self._ask(lambda admin: admin.alter_configs([resource])):
            for code, message, *_ in answer.resources:
                raise_code(code, message)

    def describe_configs(self, topic: str, names: list[str]) -> dict[str, Any]:
        return {
            name: {"value": value, "isDefault": source != TOPIC_CONFIG}
            for name, value, source in self._configs_of(topic, names)
        }

    def _configs_of(self, topic: str, names: list[str] | None) -> list[tuple[str, str | None, int]]:
        resource = ConfigResource(ConfigResourceType.TOPIC, topic, None if names is None else dict.fromkeys(names))
        (answer,) = self._ask(lambda admin: admin.describe_configs([resource]))
        ((code, message, _type, _name, entries),) = answer.resources
        raise_code(code, message)
        return [(name, value, source) for name, value, _read_only, source, *_ in entries]

    def delete_records(self, topic: str, partition: int, before: int) -> None:
        asked = {TopicPartition(topic, partition): RecordsToDelete(before_offset=before)}
        self._ask(lambda admin: admin.delete_records(asked))

    def delete_topic(self, topic: str) -> None:
        for _topic, code in self._ask(lambda admin: admin.delete_topics([topic])).topic_error_codes:
            raise_code(code, None)

    async def _producer(self, codec: str, acks: int, idempotent: bool) -> AIOKafkaProducer:
        """One of each kind for as long as all goes well, as programs have."""
        kind = (codec, acks, idempotent)
        if kind not in self._producers:
            producer = AIOKafkaProducer(
                **self.config(),
                acks=acks,
                enable_idempotence=idempotent,
                compression_type=None if codec == "none" else codec,
                max_request_size=REQUEST_BYTES_MAX,
            )
            await producer.start()
            self._producers[kind] = producer
        return self._producers[kind]

    def produce(self, codec: str, acks: int, idempotent: bool, records: list[Record]) -> list[int]:
        if any(each.key is None and each.value is None for each in records):
            raise Unsupported("a record without key and value is refused by AIOKafkaProducer.send")

        async def produced() -> list[int]:
            producer = await self._producer(codec, acks, idempotent)
            sent = [await self._send(producer, record) for record in records]
            # All are sent, whatever becomes of the first.
            outcomes = await asyncio.gather(*sent, return_exceptions=True)
            for outcome in outcomes:
                if isinstance(outcome, BaseException):
                    raise outcome
            return [-1 if outcome is None else outcome.offset for outcome in outcomes]

        try:
            return self.loop.run(produced)
        except Exception:
            # Whatever is left of it is nothing for the next request.
            producer = self._producers.pop((codec, acks, idempotent), None)
            if producer is not None:
                ignoring_failure(lambda: self.loop.run(producer.stop, CANCEL_SECONDS))
            raise

    @staticmethod
    async def _send(producer: AIOKafkaProducer, record: Record) -> Awaitable[Any]:
        try:
            return await producer.send(
                record.topic,
                value=record.value,
                key=record.key,
                partition=record.partition,
                timestamp_ms=record.timestamp_ms,
                headers=record.headers,
            )
        except AssertionError as refused:
            if "Unrecognized partition" in str(refused):
                raise their.UnknownTopicOrPartitionError(str(refused)) from refused
            raise

    def produce_many(self, codec: str, idempotent: bool, records: Iterator[Record], until: float) -> int:
        acknowledged = 0

        async def produced() -> None:
            nonlocal acknowledged
            producer = await self._producer(codec, -1, idempotent)
            under_way: deque[Awaitable[Any]] = deque()

            async def settle() -> None:
                nonlocal acknowledged
                try:
                    await under_way.popleft()
                    acknowledged += 1
                except their.KafkaError:
                    pass

            for record in records:
                under_way.append(await self._send(producer, record))
                if len(under_way) > UNDER_WAY_MAX:
                    await settle()
            while under_way:
                await settle()

        try:
            self.loop.run(produced, until - time.monotonic())
        except Failure:
            complain()
        return acknowledged

    async def _new_transactional(self, transactional_id: str, timeout_ms: int) -> AIOKafkaProducer:
        """It has its producer id, and whoever had the transactional id before is fenced."""
        producer = AIOKafkaProducer(
            **self.config(), transactional_id=transactional_id, transaction_timeout_ms=timeout_ms
        )
        await producer.start()
        return producer

    def init_transactions(self, transactional_id: str) -> None:
        self._transaction_open = False
        before = self._transactional
        if before is not None:
            ignoring_failure(lambda: self.loop.run(before.stop, CANCEL_SECONDS))
        self._transactional = self.loop.run(lambda: self._new_transactional(transactional_id, STEPPED_MS))

    def write_in_transaction(self, records: list[Record]) -> None:
        producer = self._open_transactional()

        async def written() -> None:
            if not self._transaction_open:
                await producer.begin_transaction()
                self._transaction_open = True
            await asyncio.gather(*[await self._send(producer, record) for record in records])

        self.loop.run(written)

    def end_transaction(self, commit: bool) -> None:
        producer = self._open_transactional()
        self.loop.run(producer.commit_transaction if commit else producer.abort_transaction)
        self._transaction_open = False

    def _open_transactional(self) -> AIOKafkaProducer:
        if self._transactional is None:
            raise Failure("CLIENT", "there is no transactional producer")
        return self._transactional

    def transform(self, transactional_id: str, group: str, protocol: str, source: str, to: str, until: float) -> int:
        transformed = 0

        async def transform_some(consumer: AIOKafkaConsumer, producer: AIOKafkaProducer) -> None:
            nonlocal transformed
            polled = await consumer.getmany(timeout_ms=200, max_records=500)
            if not polled:
                return
            async with producer.transaction():
                for partition, records in polled.items():
                    for record in records:
                        await producer.send(to, value=record.value + b"'", partition=partition.partition)
                behind = {partition: records[-1].offset + 1 for partition, records in polled.items()}
                await producer.send_offsets_to_transaction(behind, group)
            transformed += sum(map(len, polled.values()))

        # The producer first: it ends what is open, so that the consumer begins behind it.
        producer = self.loop.run(lambda: self._new_transactional(transactional_id, TRANSACTION_MS))
        consumer = None
        try:
            consumer = self.loop.run(lambda: self._transforming_consumer(group, source))
            while time.monotonic() < until:
                # A transaction whose time is over is left to the next producer.
                self.loop.run(lambda: transform_some(consumer, producer), TRANSACTION_MS / 1000)
        finally:
            for each in (consumer, producer):
                if each is not None:
                    ignoring_failure(lambda each=each: self.loop.run(each.stop, CLOSE_SECONDS))
        return transformed

    async def _transforming_consumer(self, group: str, source: str) -> AIOKafkaConsumer:
        consumer = AIOKafkaConsumer(
            **self.config(),
            group_id=group,
            session_timeout_ms=TRANSFORM_SESSION_MS,
            heartbeat_interval_ms=500,
            auto_offset_reset="earliest",
            enable_auto_commit=False,
            isolation_level="read_committed",
        )
        await consumer.start()
        consumer.subscribe([source])
        return consumer

    async def _reader(self, **more: Any) -> AIOKafkaConsumer:
        consumer = AIOKafkaConsumer(**self.config(), enable_auto_commit=False, auto_offset_reset="none", **more)
        await consumer.start()
        return consumer

    def _reading(self, ask: Callable[[AIOKafkaConsumer], Awaitable[T]], **more: Any) -> T:
        """By a consumer that is nobody's member."""

        async def asked() -> T:
            consumer = await self._reader(**more)
            try:
                return await ask(consumer)
            finally:
                await consumer.stop()

        return self.loop.run(asked)

    def consume(
        self, topic: str, start: dict[int, int], until: float, read_committed: bool = False
    ) -> Iterator[Record]:
        isolation = "read_committed" if read_committed else "read_uncommitted"
        consumer = self.loop.run(lambda: self._reader(isolation_level=isolation), until - time.monotonic())

        async def begin() -> None:
            places = {TopicPartition(topic, partition): offset for partition, offset in start.items()}
            consumer.assign(list(places))
            for place, offset in places.items():
                if offset == EARLIEST:
                    await consumer.seek_to_beginning(place)
                else:
                    consumer.seek(place, offset)

        try:
            self.loop.run(begin, until - time.monotonic())
            while time.monotonic() < until:
                polled = self.loop.run(lambda: consumer.getmany(timeout_ms=100), until - time.monotonic() + 1)
                for records in polled.values():
                    yield from map(record_of, records)
        finally:
            ignoring_failure(lambda: self.loop.run(consumer.stop, CLOSE_SECONDS))

    def offset(self, topic: str, partition: int, time_ms: int) -> int:
        place = TopicPartition(topic, partition)

        async def found(consumer: AIOKafkaConsumer) -> int:
            if time_ms == EARLIEST:
                return (await consumer.beginning_offsets([place]))[place]
            if time_ms == LATEST:
                return (await consumer.end_offsets([place]))[place]
            at = (await consumer.offsets_for_times({place: time_ms}))[place]
            return -1 if at is None else at.offset

        return self._reading(found)

    def join(self, how: Joining) -> Member:
        if how.assignor not in ASSIGNORS:
            raise Unsupported("aiokafka has no cooperative rebalancing")
        return AiokafkaMember(self, how)

    def commit(self, group: str, topic: str, partition: int, offset: int, metadata: str) -> None:
        place = TopicPartition(topic, partition)

        async def commit(consumer: AIOKafkaConsumer) -> None:
            consumer.assign([place])
            await consumer.commit({place: (offset, metadata)})

        self._reading(commit, group_id=group)

    def committed(self, group: str, topic: str, partition: int) -> tuple[int, str]:
        place = TopicPartition(topic, partition)
        at = self._ask(lambda admin: admin.list_consumer_group_offsets(group, partitions=[place])).get(place)
        return (-1, "") if at is None or at.offset < 0 else (at.offset, at.metadata or "")

    def describe_group(self, group: str) -> tuple[str, int]:
        (answer,) = self._ask(lambda admin: admin.describe_consumer_groups([group]))
        ((code, _group, state, _type, _protocol, members, *_),) = answer.groups
        raise_code(code, None)
        return state, len(members)

    def list_groups(self) -> list[str]:
        return [group for group, _type in self._ask(lambda admin: admin.list_consumer_groups())]

    def delete_group(self, group: str) -> None:
        raise Unsupported("aiokafka cannot delete groups")


class AiokafkaMember(Member):
    def __init__(self, client: Aiokafka, how: Joining) -> None:
        super().__init__(how)
        self._client = client
        self._loop = client.loop

    def open(self) -> None:
        how = self.how

        async def opened() -> AIOKafkaConsumer:
            consumer = AIOKafkaConsumer(
                **self._client.config(),
                group_id=how.group,
                group_instance_id=how.instance_id,
                session_timeout_ms=how.session_ms,
                heartbeat_interval_ms=how.heartbeat_ms,
                rebalance_timeout_ms=REBALANCE_MS,
                partition_assignment_strategy=[ASSIGNORS[how.assignor]],
                auto_offset_reset="earliest",
                enable_auto_commit=False,
            )
            await consumer.start()
            # Not by the constructor: then `start` would wait for the first assignment.
            consumer.subscribe(how.topics, listener=Listener(self))
            return consumer

        self._consumer = self._loop.run(opened)

    def poll(self, seconds: float) -> list[Record]:
        try:
            polled = self._loop.run(lambda: self._consumer.getmany(timeout_ms=int(seconds * 1000), max_records=500))
        except ENDINGS as ending:
            raise failure_of(ending) from ending
        return [record_of(record) for records in polled.values() for record in records]

    def commit(self) -> None:
        if self._consumer.assignment():
            self._loop.run(self._consumer.commit, 5)

    def seek_to(self, topic: str, partition: int, offset: int) -> None:
        async def sought() -> None:
            self._consumer.seek(TopicPartition(topic, partition), offset)

        self._loop.run(sought)

    def close(self) -> None:
        self._loop.run(self._consumer.stop, CLOSE_SECONDS)


class Listener(ConsumerRebalanceListener):
    """Tells the inbox. Called on the event loop."""

    def __init__(self, member: AiokafkaMember) -> None:
        self._inbox = member.inbox

    def on_partitions_assigned(self, assigned: Any) -> None:
        self._inbox.assigned([(each.topic, each.partition) for each in assigned], also=False)

    def on_partitions_revoked(self, revoked: Any) -> None:
        self._inbox.revoked([(each.topic, each.partition) for each in revoked])


if __name__ == "__main__":
    serve(Aiokafka())
