"""A Kafka-compatible broker for tests. With pytest, use the fixture `tidelog`."""

from tidelog.broker import Broker, Record, start_broker
from tidelog.server import TidelogError

__all__ = ["Broker", "Record", "TidelogError", "start_broker"]
