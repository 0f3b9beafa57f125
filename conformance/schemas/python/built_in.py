"""Prints the path and the descriptor of each file that Confluent's clients import without registering it."""

import importlib
import pkgutil
from base64 import b64encode

for name in "google.type", "confluent_kafka.schema_registry.confluent":
    for module in pkgutil.walk_packages(importlib.import_module(name).__path__, name + "."):
        if module.name.endswith("_pb2"):
            file = importlib.import_module(module.name).DESCRIPTOR
            print(file.name, b64encode(file.serialized_pb).decode())
