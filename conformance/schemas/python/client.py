"""The serializers of confluent-kafka. ../clients.test.ts describes the requests."""

import json
import sys
from base64 import b64decode, b64encode

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory


def order_class(request):
    files = descriptor_pb2.FileDescriptorSet.FromString(b64decode(request["descriptors"])).file
    return message_factory.GetMessages(files)[request["topic"] + ".Order"]


def write(request, client, context):
    conf = {"auto.register.schemas": request["mayRegister"]}
    value = request["value"]
    schema = Schema(request["schema"], request["type"], [SchemaReference(**each) for each in request["references"]])
    if request["type"] == "AVRO":
        return AvroSerializer(client, schema, conf=conf)(value, context)
    if request["type"] == "JSON":
        return JSONSerializer(schema, client, conf=conf)(value, context)
    order = order_class(request)
    return ProtobufSerializer(order, client, conf)(json_format.ParseDict(value, order()), context)


def read(request, client, context):
    record = b64decode(request["record"])
    if request["type"] == "AVRO":
        return AvroDeserializer(client)(record, context)
    if request["type"] == "JSON":
        return JSONDeserializer(None, schema_registry_client=client)(record, context)
    deserializer = ProtobufDeserializer(order_class(request), schema_registry_client=client)
    return json_format.MessageToDict(deserializer(record, context))


for request in json.load(sys.stdin):
    call = request, SchemaRegistryClient({"url": request["url"]}), SerializationContext(request["topic"], MessageField.VALUE)
    try:
        print(json.dumps({"result": read(*call) if "record" in request else b64encode(write(*call)).decode()}))
    except Exception as error:
        print(json.dumps({"error": f"{type(error).__name__}: {error}"}))
