import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ropeOf, sliceRope } from '../../base/rope.ts'
import type { Broker } from '../../broker/broker.ts'
import { apis } from '../../wire/api-keys.ts'
import { encodeRequest } from '../../wire/exchange.ts'
import { kafkaService } from './dispatch.ts'

describe('the Kafka listener', () => {
  const broker = { handle: async () => ropeOf(Buffer.from('answer')) } as unknown as Broker
  const service = kafkaService(() => broker)

  it('estimates the size of a response from the API key, before it decodes the request', () => {
    const sizes = Object.values(apis).map(api => {
      const header = Buffer.alloc(8)
      header.writeInt16BE(api.key)
      return [api.name, service.responseSize(ropeOf(header))] as const
    })
    const special = sizes.filter(([, size]) => size !== 'medium')
    assert.deepEqual(special, [
      ['Produce', 'small'],
      ['Fetch', 'large'],
      ['ListOffsets', 'small'],
      ['JoinGroup', 'held'],
      ['SyncGroup', 'held'],
      ['OffsetForLeaderEpoch', 'small'],
      ['ShareFetch', 'large'],
    ])
  })

  it('expects a small response to OffsetFetch only if the request names a few partitions', () => {
    const named = (length: number) => [{ name: 't', partitionIndexes: Array.from({ length }, (_, index) => index) }]
    const sizeOf = (version: number, topics: ReturnType<typeof named> | null) => {
      const body = version < 8 ? { groupId: 'g', topics } : { groups: [{ groupId: 'g', topics }] }
      const frame = encodeRequest(apis.offsetFetch, version, { correlationId: 1, clientId: null }, body)
      return service.responseSize(sliceRope(frame, 4, frame.length))
    }
    for (const version of [2, 7, 9]) {
      const sizes = [named(1), named(4), named(5), named(1000), null].map(topics => sizeOf(version, topics))
      assert.deepEqual(sizes, ['small', 'small', 'medium', 'medium', 'medium'])
    }
  })

  it('assumes a medium-sized response for an unknown API key', () => {
    const [chunk] = encodeRequest(apis.apiVersions, 0, { correlationId: 1, clientId: null }, {}).chunks
    const frame = Buffer.from(chunk!.subarray(4))
    frame.writeInt16BE(9999)
    assert.equal(service.responseSize(ropeOf(frame)), 'medium')
  })
})
