/**
 * The key and value schemas of one record type of a heartbeat-managed group. As in Kafka 4.3, every value is flexible
 * and has version 0.
 */
import { type Body, type Draft, type Fields, type Message, message, string } from '../../../wire/messages/schema.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import type { KindRecord } from '../model/group-record.ts'
import { decodeRecordPart, encodeRecordPart } from '../model/offsets-format.ts'

export interface RecordSchemas<K extends Message, V extends Message> {
  readonly type: number
  readonly key: K
  readonly value: V
}

export const groupKey = { groupId: string }
export const memberKey = { groupId: string, memberId: string }

/** `name` is Kafka's name for the record, without the suffix `Key` or `Value`. */
export function recordSchemas<const K extends Fields, const V extends Fields>(
  type: number,
  name: string,
  key: K,
  value: V,
): RecordSchemas<ReturnType<typeof message<K>>, ReturnType<typeof message<V>>> {
  const common = { apiKey: type, versions: [0, 0] } as const
  return {
    type,
    key: message({ ...common, name: `${name}Key`, flexibleSince: Number.POSITIVE_INFINITY, body: key }),
    value: message({ ...common, name: `${name}Value`, flexibleSince: 0, body: value }),
  }
}

export function encodeRecord<K extends Message, V extends Message>(
  schema: RecordSchemas<K, V>,
  key: Draft<K> & { readonly groupId: string },
  value: Draft<V> | null,
): KindRecord {
  return {
    of: 'kind',
    groupId: key.groupId,
    type: schema.type,
    key: encodeRecordPart(schema.key, 0, schema.type, key),
    value: value === null ? null : encodeRecordPart(schema.value, 0, 0, value),
  }
}

/** Decodes a record's value. Throws a `ProtocolError` if it is malformed. */
export function decodeValue<V extends Message>(schema: RecordSchemas<Message, V>, value: Buffer): Body<V> {
  if (value.length < 2) throw new ProtocolError('a value is too short for its version')
  return decodeRecordPart(schema.value, value.readInt16BE(0), value)
}
