/** A codec of `tidelog/kafka` for values in Avro. Confluent's serializers do the work, and cache the registry's schemas. */
import {
  AvroDeserializer,
  AvroSerializer,
  type AvroSerializerConfig,
  type Client,
  SerdeType,
  SerializationError,
} from '@confluentinc/schemaregistry'
import { type Codec, InvalidRecordError } from 'tidelog/kafka'

/** `config` selects the schema for writing. A record is read with the schema whose id it carries. */
export function avro<T>(registry: Client, config: AvroSerializerConfig = {}): Codec<T> {
  const serializer = new AvroSerializer(registry, SerdeType.VALUE, config)
  const deserializer = new AvroDeserializer(registry, SerdeType.VALUE, {})
  return {
    encode: (value, { topic }) => serializer.serialize(topic, value),
    decode: (bytes, { topic }) =>
      deserializer.deserialize(topic, bytes).catch(error => {
        // A value without a schema id is invalid. The consumer retries and reports any other error, because the registry
        // may be down. So a truncated value or an unknown id waits too, unless the consumer has a limit of `attempts`.
        throw error instanceof SerializationError ? new InvalidRecordError(error.message, { cause: error }) : error
      }),
  }
}
