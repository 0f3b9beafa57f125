"""The verbs of share groups with confluent-kafka. A member polls and acknowledges only when it is asked to."""

from typing import Any

from confluent_kafka import AcknowledgeType, ShareConsumer

from agent import VERB_SECONDS, Session, ignoring_failure, text
from errors import Unsupported


class ShareSession(Session):
    def __init__(self, client: Any) -> None:
        super().__init__(client)
        self._config = client.config
        self._sharers: dict[str, tuple[ShareConsumer, str]] = {}

    def shareJoin(self, group: str, topic: str, recordsMax: int | None = None) -> dict[str, Any]:
        config = self._config(group_id=group, share_acknowledgement_mode="explicit")
        # The share consumer refuses this setting, whatever its value.
        del config["allow.auto.create.topics"]
        if recordsMax is not None:
            config["max.poll.records"] = recordsMax
        consumer = ShareConsumer(config)
        consumer.subscribe([topic])
        name = f"sharer-{len(self._sharers) + 1}"
        self._sharers[name] = (consumer, topic)
        return {"member": name}

    def sharePoll(self, member: str, timeoutMs: int) -> dict[str, Any]:
        consumer, _ = self._sharers[member]
        records = [
            {
                "partition": each.partition(),
                "offset": each.offset(),
                "value": text(each.value()),
                "deliveryCount": each.delivery_count(),
            }
            for each in consumer.poll(timeoutMs / 1000)
        ]
        return {"records": records}

    def shareAcknowledge(self, member: str, acknowledgements: list[dict[str, Any]]) -> dict[str, Any]:
        consumer, topic = self._sharers[member]
        if any(each["type"] == "renew" for each in acknowledgements):
            raise Unsupported("librdkafka cannot renew locks")
        for each in acknowledgements:
            consumer.acknowledge_offset(topic, each["partition"], each["offset"], AcknowledgeType[each["type"].upper()])
        failures = [
            {"partition": at.partition, "code": self.failure(error).code}
            for at, error in consumer.commit_sync(VERB_SECONDS - 4).items()
            if error is not None
        ]
        return {"failures": failures}

    def shareLeave(self, member: str) -> dict[str, Any]:
        self._sharers[member][0].close()
        return {}

    def close(self) -> None:
        for consumer, _ in self._sharers.values():
            ignoring_failure(consumer.close)
        super().close()
