import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { StructNode } from '../../../wire/messages/schema.ts'
import { kafkaMessage, withoutKafkaMessages as skip } from '../../../wire/testing/kafka-messages.ts'
import { type ConsumerRecord, consumerSchemas, decodeConsumerRecord, encodeConsumerRecord } from './records.ts'

const topicId = '0123456789abcdef0123456789abcdef'
const held = (partition: number, epoch: number) => new Map([[topicId, new Map([[partition, epoch]])]])
const details = {
  clientId: 'c',
  clientHost: '/h',
  rebalanceTimeoutMs: 9,
  rackId: 'r',
  topicNames: ['t'],
  pattern: 'a.*',
  principal: null,
  assignor: 'range',
  classic: { sessionTimeoutMs: 8, protocols: [{ name: 'range', metadata: Buffer.from('x') }] },
}
const current = { epoch: 5, previousEpoch: 4, state: 'unrevoked', assigned: held(1, 2), revoking: held(3, 4) } as const
const records: readonly ConsumerRecord[] = [
  { of: 'epoch', value: { epoch: 5, inputHash: 2 ** 47 } },
  { of: 'targetEpoch', value: { epoch: 4, timestampMs: 77 } },
  { of: 'member', memberId: 'm', value: { instanceId: 'i', details } },
  { of: 'target', memberId: 'm', value: new Map([[topicId, new Set([1, 2])]]) },
  { of: 'current', memberId: 'm', value: current },
  { of: 'pattern', pattern: 'a.*', value: { topics: ['ab'], timestampMs: 77 } },
]

test('every record of a consumer group is read as it was written', () => {
  for (const record of records) {
    const encoded = encodeConsumerRecord('g', record)
    assert.deepEqual(decodeConsumerRecord({ ...encoded, value: encoded.value! }), record)
  }
})

interface KafkaField {
  readonly name: string
  readonly type: string
  readonly tag?: number
  readonly nullableVersions?: string
  readonly fields?: readonly KafkaField[]
}

interface KafkaSchema {
  readonly apiKey: number
  readonly flexibleVersions: string
  readonly fields: readonly KafkaField[]
  readonly commonStructs?: readonly KafkaField[]
}

function ourRows({ fields }: StructNode): unknown[] {
  return fields.map(({ name, type, tag }) => {
    const inner = type.kind === 'array' ? type.element : type
    const content = inner.kind === 'struct' ? ourRows(inner) : inner.kind.replace('Saturating', '')
    return [
      name.toLowerCase(),
      tag,
      'nullableSince' in type && type.nullableSince === 0,
      type.kind === 'array',
      content,
    ]
  })
}

function kafkaRows(fields: readonly KafkaField[], structs: readonly KafkaField[]): unknown[] {
  return fields.map(({ name, type, tag = null, nullableVersions, fields: own }) => {
    const inner = type.replace('[]', '')
    const nested = own ?? structs.find(one => one.name === inner)?.fields
    return [
      name.toLowerCase(),
      tag,
      nullableVersions !== undefined,
      inner !== type,
      nested ? kafkaRows(nested, structs) : inner,
    ]
  })
}

test("the consumer group record schemas match Kafka's", { skip }, () => {
  for (const own of Object.values(consumerSchemas).flatMap(({ key, value }) => [key, value])) {
    const schema = kafkaMessage<KafkaSchema>('group-coordinator-4.4.0', own.name)!
    const { apiKey, flexibleVersions, fields, commonStructs = [] } = schema
    assert.deepEqual([own.apiKey, own.flexibleSince === 0], [apiKey, flexibleVersions === '0+'], own.name)
    assert.deepEqual(ourRows(own.body), kafkaRows(fields, commonStructs), own.name)
  }
})
