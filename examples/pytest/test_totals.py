"""Install tidelog's wheel, pytest and confluent-kafka, and run `pytest`."""

import json

import pytest
from tidelog import Broker
from totals import run_totals


@pytest.mark.tidelog_under_faults(faults_max=4)
def test_adds_up_the_orders_of_each_customer(tidelog: Broker) -> None:
    tidelog.create_topic("orders", partitions=3)
    for customer, amount in [("ada", 3), ("bob", 5), ("ada", 4)]:
        tidelog.produce("orders", json.dumps({"amount": amount}), key=customer)
    with run_totals(tidelog.bootstrap) as totals:
        tidelog.wait_for_lag("totals", timeout=30)
    assert totals == {"ada": 7, "bob": 5}
