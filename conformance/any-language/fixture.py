"""What the fixture promises. python.test.ts runs this under pytest-xdist, and expects `test_wrong_…` to fail."""

import asyncio
import json
import multiprocessing
import os
import signal
import socket
import subprocess
import sys
import time
import urllib.request

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from tidelog import Broker, Record, TidelogError, start_broker

pytest_plugins = ["pytester"]


@pytest.mark.parametrize("index", range(4))
def test_each_test_has_a_new_broker(tidelog: Broker, index: int) -> None:
    tidelog.create_topic("t", partitions=2, configs={"retention.ms": -1})
    place = tidelog.produce("t", b"\xff", key="ü", headers={"a": None}, partition=1, timestamp_ms=index)
    assert place == (1, 0)
    assert tidelog.read("t", count=1) == [Record("t", 1, 0, index, "ü".encode(), b"\xff", [("a", None)])]
    with urllib.request.urlopen(f"{tidelog.schema_registry}/subjects") as response:
        assert json.load(response) == []
    snapshot = tidelog.snapshot()
    tidelog.delete_topic("t")
    with pytest.raises(TidelogError, match="NOT_FOUND"):
        tidelog.read("t")
    tidelog.reset(snapshot)
    before = tidelog.call("clock.now")
    tidelog.advance_clock(3600)
    assert (len(tidelog.read("t")), tidelog.call("clock.now") >= before + 3_600_000) == (1, True)


@pytest.mark.tidelog(brokers=3)
def test_a_marker_gives_a_cluster(tidelog: Broker) -> None:
    tidelog.create_topic("t")
    tidelog.call("kill", tidelog.call("writerOf", "t", 0))
    assert tidelog.produce("t", "x") == (0, 0)


def test_a_transactional_producer_goes_on_after_a_reset(tidelog: Broker) -> None:
    producer = Producer({"bootstrap.servers": tidelog.bootstrap, "transactional.id": "app"})
    producer.init_transactions(30)
    for value in [b"1", b"2", b"3"]:
        tidelog.reset()
        producer.begin_transaction()
        producer.produce("created-automatically", value)
        producer.commit_transaction(30)
        assert [record.value for record in tidelog.read("created-automatically", committed=True)] == [value]


def test_a_broker_without_the_fixture_ends_although_a_forked_child_has_its_pipe() -> None:
    with start_broker(configs={"num.partitions": 2}) as broker:
        child = os.fork()
        if child == 0:
            time.sleep(60)
            os._exit(0)
    os.kill(child, signal.SIGKILL)
    os.waitpid(child, 0)
    with pytest.raises(OSError):
        urllib.request.urlopen(broker.schema_registry)


def test_the_command_needs_nothing_on_the_path(tidelog: Broker) -> None:
    tidelog.create_topic("listed")
    words = [os.path.join(os.path.dirname(sys.executable), "tidelog"), "topic", "ls", "-b", tidelog.bootstrap]
    assert b"listed" in subprocess.check_output(words, env={"PATH": ""})


@pytest.mark.tidelog_under_faults(replay="nothing")
def test_wrong_reruns_fail_only_their_test(tidelog: Broker) -> None:
    pass


@pytest.mark.tidelog(nothing=1)
def test_wrong_options_fail_only_their_test(tidelog: Broker) -> None:
    pass


@pytest.mark.tidelog({"num.partitions": 3})
def test_wrong_marker_with_a_positional_argument(tidelog: Broker) -> None:
    pass


@pytest.mark.tidelog_under_faults
def test_wrong_reruns_without_the_fixture() -> None:
    pass


@pytest.mark.timeout(8)
@pytest.mark.tidelog_under_faults(faults_max=1)
def test_wrong_hang_after_a_fault(tidelog: Broker) -> None:
    tidelog.create_topic("out")
    producer = Producer({"bootstrap.servers": tidelog.bootstrap, "log_level": 0})
    producer.produce("out", b"once")
    producer.flush()
    if len(tidelog.read("out")) > 1:
        time.sleep(30)


@pytest.mark.tidelog(configs={"num.partitions": 3})
class TestOptions:
    @pytest.mark.tidelog(configs={"auto.create.topics.enable": False})
    def test_the_configs_of_a_class_and_its_method_are_merged(self, tidelog: Broker) -> None:
        tidelog.create_topic("three")
        assert tidelog.produce("three", "x", partition=2) == (2, 0)


def test_a_record_that_was_read_can_be_written_to_a_new_broker(tidelog: Broker) -> None:
    tidelog.create_topic("t")
    tidelog.produce("t", None, headers={"a": b"1"})
    [record], former = tidelog.read("t"), tidelog.bootstrap
    tidelog.call("newBroker")
    tidelog.create_topic("t")
    tidelog.produce("t", record.value, headers=record.headers)
    assert tidelog.bootstrap != former
    assert [one.headers for one in tidelog.read("t")] == [record.headers]


@pytest.mark.tidelog_under_faults(max_faults=1)
def test_wrong_name_of_an_option(tidelog: Broker) -> None:
    pass


def test_a_wrong_time_is_reported_in_seconds(tidelog: Broker) -> None:
    with pytest.raises(TidelogError, match="of seconds from 0 on, not -5"):
        tidelog.advance_clock(-5)


def test_forked_processes_get_their_own_responses(tidelog: Broker) -> None:
    def write(partition: int) -> None:
        for offset in range(50):
            assert tidelog.produce("t", "x", partition=partition) == (partition, offset)

    tidelog.create_topic("t", partitions=4)
    children = [multiprocessing.get_context("fork").Process(target=write, args=[n], daemon=True) for n in range(4)]
    for child in children:
        child.start()
    for child in children:
        child.join(30)
    assert [child.exitcode for child in children] == [0] * 4


def test_node_options_do_not_reach_the_broker(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NODE_OPTIONS", "--require=./missing.cjs")
    with start_broker() as broker:
        broker.create_topic("t")


def test_a_test_leaves_nothing_to_the_next(pytester: pytest.Pytester) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    pytester.makepyfile(f"""
        import socket, pytest
        from tidelog import TidelogError
        kept = []

        @pytest.mark.tidelog(port={port})
        def test_keeps_its_broker(tidelog):
            kept.append(tidelog)

        def test_the_port_is_free():
            socket.create_server(("127.0.0.1", {port})).close()

        def test_the_kept_broker_refuses(tidelog):
            with pytest.raises(TidelogError, match="CLOSED"):
                kept[0].create_topic("t")

        @pytest.mark.timeout(1, func_only=True)
        def test_times_out_in_a_call(tidelog):
            tidelog.create_topic("slow")
            tidelog.read("slow", count=1, timeout=600)

        @pytest.mark.timeout(30)
        def test_does_not_wait_for_that_call(tidelog):
            pass
    """)
    pytester.runpytest_subprocess().assert_outcomes(passed=4, failed=1)


@pytest.mark.tidelog_under_faults(require_faults=True)
def test_wrong_reruns_that_meet_no_fault(tidelog: Broker) -> None:
    pass


@pytest.mark.tidelog_under_faults(broker="tidelog")
def test_wrong_scope_of_the_running_broker(tidelog: Broker) -> None:
    pass


def test_reruns_start_wider_fixtures_once_and_report_their_teardown(pytester: pytest.Pytester) -> None:
    test = """
        import pytest
        from confluent_kafka import Producer

        @pytest.fixture(scope="module")
        def table():
            print("[table]")
            yield
            raise ValueError("in the teardown")

        @pytest.mark.tidelog_under_faults(kinds=["refusal"])
        def test_last(tidelog, database, table):
            print("[run]")
            tidelog.create_topic("t")
            producer = Producer({"bootstrap.servers": tidelog.bootstrap})
            producer.produce("t", b"a")
            producer.flush()
    """
    pytester.makeconftest("""
        import pytest

        @pytest.fixture(scope="session")
        def database():
            print("[database]")
    """)
    pytester.makepyfile(test_a=test, test_b=test)
    result = pytester.runpytest_subprocess("-s", "--tb=no")
    assert [result.stdout.str().count(f"[{name}]") for name in ["database", "table", "run"]] == [1, 2, 4]
    result.assert_outcomes(passed=2, errors=2)


def test_reruns_warn_if_no_fault_was_possible_and_free_a_fixed_port(pytester: pytest.Pytester) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    pytester.makepyfile(f"""
        import pytest
        pytestmark = pytest.mark.tidelog(port={port})

        @pytest.mark.tidelog_under_faults
        def test_idle(tidelog):
            pass

        @pytest.mark.tidelog_under_faults(require_faults=True)
        def test_skipped(tidelog):
            pytest.skip()

        def test_next(tidelog):
            tidelog.create_topic("t")
    """)
    result = pytester.runpytest_subprocess()
    result.assert_outcomes(passed=2, skipped=1, warnings=1)
    result.stdout.fnmatch_lines(["*No fault was possible*"])


def test_waits_for_asyncio_let_the_loop_and_its_calls_go_on(tidelog: Broker) -> None:
    async def scenario() -> None:
        reading = asyncio.create_task(tidelog.read_async("later", count=2, timeout=60))
        waiting = asyncio.create_task(tidelog.wait_for_lag_async("g", timeout=60))
        with pytest.raises(TidelogError, match=r"After 0.1 s the group g has not committed.*TIMED_OUT"):
            await tidelog.wait_for_lag_async("g", timeout=0.1)
        tidelog.create_topic("later")
        tidelog.produce("later", "a")
        with pytest.raises(TidelogError, match=r"After 0.1 s the topic later has 1 of 2 records.*TIMED_OUT"):
            await tidelog.read_async("later", count=2, timeout=0.1)
        assert not reading.done() and not waiting.done()
        tidelog.produce("later", "b")
        assert [record.value for record in await reading] == [b"a", b"b"]
        consumer = Consumer({"bootstrap.servers": tidelog.bootstrap, "group.id": "g"})
        consumer.commit(offsets=[TopicPartition("later", 0, 2)], asynchronous=False)
        consumer.close()
        await waiting

    asyncio.run(scenario())
