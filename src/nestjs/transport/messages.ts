/** Converts between this client's records and kafkajs's messages, which Nest's parser and serializers work on. */
import { KafkaHeaders } from '@nestjs/microservices'
import type { Bytes, ConsumedRecord, Kafka, ProducerRecord } from '../../kafka.ts'

/** A header that occurs more than once has a list. */
type Headers<Value> = Record<string, Value | Value[]>

export interface OutgoingMessage {
  readonly key?: Bytes | null
  readonly value?: Bytes | null
  readonly headers?: Headers<unknown>
  readonly partition?: number
  readonly timestamp?: string | number
}

export const asBytes = { codec: 'bytes', keyCodec: 'bytes' } as const
export const replySuffix = '.reply'

export function messageOf({
  topic,
  partition,
  offset,
  timestampMs,
  key,
  value,
  headers,
}: ConsumedRecord<Buffer, Buffer>) {
  const lists = [...Map.groupBy(headers, ([name]) => name)].map(([name, pairs]) => {
    const values = pairs.map(([, bytes]) => bytes)
    return [name, values.length === 1 ? values[0] : values]
  })
  const message = { topic, partition, offset: String(offset), timestamp: String(timestampMs), key, value }
  return { ...message, headers: Object.fromEntries(lists) as Headers<Buffer | null> }
}

export function headerOf(record: ConsumedRecord<Buffer, Buffer>, name: string): string | undefined {
  return record.headers.find(([other]) => other === name)?.[1]?.toString()
}

/** A handler may pass on the headers of its request. Those that ask for a reply are dropped, unless `own` has them. */
export function recordOf(message: OutgoingMessage, own: Headers<unknown> = {}): ProducerRecord<Uint8Array, Buffer> {
  const { key, value, partition, timestamp } = message
  const noReply = { [KafkaHeaders.REPLY_TOPIC]: undefined, [KafkaHeaders.REPLY_PARTITION]: undefined }
  const headers = Object.entries({ ...message.headers, ...noReply, ...own }).flatMap(([name, values]) =>
    [values].flat().flatMap(one => (one === undefined ? [] : [[name, bufferOf(one)] as const])),
  )
  const timestampMs = timestamp === undefined ? undefined : Number(timestamp)
  return { key: bufferOf(key), value: bufferOf(value), headers, partition, timestampMs }
}

export const topicOf = (kafka: Kafka, name: string) => kafka.topic(name, asBytes)

/** Nest's parser makes an object of a header with JSON, so passing that header on must make JSON of it again. */
function bufferOf(value: unknown): Buffer | null {
  if (value === null || value === undefined) return null
  if (ArrayBuffer.isView(value)) return Buffer.from(value.buffer, value.byteOffset, value.byteLength)
  return Buffer.from(typeof value === 'object' ? JSON.stringify(value) : String(value))
}
