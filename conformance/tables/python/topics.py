"""Fills the topics, and reads them with a Kafka consumer.

    topics.py SITE register
    topics.py SITE produce VERSION

SITE is the JSON file that ../readers.test.ts writes. The ids of the schemas are kept beside it.
"""

import datetime
import json
import pathlib
import random
import sys
import time
import urllib.request

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from google.protobuf.message import DecodeError

from schemas import EPOCH, VERSIONS, Avro, Json, Protobuf, text

site_file = pathlib.Path(sys.argv[1])
site = json.loads(site_file.read_text())
ids_file = site_file.with_name('schema-ids.json')
kinds = {'avro': Avro, 'protobuf': Protobuf, 'json': Json}
formats = {topic: kinds[topic.split('_')[0]](random.Random(f"{site['seed']} {topic}")) for topic in site['topics']}
partitions = range(site['partitions'])
ROUNDS = 20
ROUND_SECONDS = 0.5


def registry(method, path, body):
    request = urllib.request.Request(site['registry'] + path, json.dumps(body).encode(), {'content-type': 'application/json'}, method=method)
    return json.load(urllib.request.urlopen(request))


def register():
    registry('PUT', '/config', {'compatibility': 'NONE'})
    ids = {}
    for topic, format in formats.items():
        bodies = [{'schemaType': format.name, 'schema': format.schema(version)} for version in range(VERSIONS)]
        ids[topic] = [registry('POST', f'/subjects/{topic}-value/versions', body)['id'] for body in bodies]
    ids_file.write_text(json.dumps(ids))


def produce(newest):
    """Every partition gets the newest version first, so that the names of the columns do not depend on the writer's order."""
    ids = json.loads(ids_file.read_text())
    r = random.Random(f"{site['seed']} {newest}")
    aborting = Producer({'bootstrap.servers': site['bootstrap'], 'transactional.id': 'aborting'})
    aborting.init_transactions()
    aborting.begin_transaction()
    for topic in formats:
        aborting.produce(topic, b'aborted', partition=newest % len(partitions))
    aborting.flush()
    aborting.abort_transaction()

    failures = []
    producer = Producer({'bootstrap.servers': site['bootstrap'], 'enable.idempotence': True, 'compression.type': 'lz4'})
    for round in range(ROUNDS):
        for topic, format in formats.items():
            for partition in partitions:
                version = r.randint(0, newest) if round > 0 else newest
                value = b'\0' + ids[topic][version].to_bytes(4, 'big') + format.record(r, version)
                others = [None, b'plain text', b'\xff', value + b'\xff'] if round > 0 and r.random() < 0.3 else []
                for each in [value, *others]:
                    key = r.choice([None, b'\xfe', f'key {text(r)}'.encode()])
                    headers = r.choice([[], [('a', b'\xff'), ('a', None)]])
                    producer.produce(topic, each, key, partition, lambda error, _: error and failures.append(error), headers=headers)
        time.sleep(ROUND_SECONDS)
    producer.flush()
    assert not failures, failures


def consume():
    """The rows that each table must have. An error is only True."""
    ids = json.loads(ids_file.read_text())
    consumer = Consumer({'bootstrap.servers': site['bootstrap'], 'group.id': 'judge', 'enable.auto.commit': False, 'enable.partition.eof': True})
    unread = {(topic, partition) for topic in formats for partition in partitions}
    consumer.assign([TopicPartition(*each, OFFSET_BEGINNING) for each in unread])
    rows = {topic: [] for topic in formats}
    while unread:
        record = consumer.poll()
        if record.error() is None:
            rows[record.topic()].append(row_of(record, formats[record.topic()], ids[record.topic()]))
        elif record.error().code() == KafkaError._PARTITION_EOF:
            unread.discard((record.topic(), record.partition()))
    consumer.close()
    return rows


def row_of(record, format, ids):
    value = record.value()
    kafka = {
        'partition': record.partition(),
        'offset': record.offset(),
        'generation': 0,
        'timestamp': EPOCH + datetime.timedelta(milliseconds=record.timestamp()[1]),
        'headers': [{'key': key, 'value': value} for key, value in record.headers() or []],
        'tombstone': value is None,
        **text_or_bytes('key', record.key()),
    }
    own = {'_timestamp': kafka['timestamp']}
    if value is None or value[0] != 0:
        return own | {'_kafka': kafka | text_or_bytes('value', value)}
    kafka['schema_id'] = int.from_bytes(value[1:5], 'big')
    version = ids.index(kafka['schema_id'])
    try:
        return own | {'_kafka': kafka, '_type': format.type_name, **format.row(version, value[5:])}
    except (ValueError, DecodeError):
        return own | {'_kafka': kafka | {'value_bytes': value, 'error': True}}


def text_or_bytes(name, data):
    try:
        return {name: data and data.decode()}
    except UnicodeDecodeError:
        return {f'{name}_bytes': data}


if __name__ == '__main__':
    register() if sys.argv[2] == 'register' else produce(int(sys.argv[3]))
