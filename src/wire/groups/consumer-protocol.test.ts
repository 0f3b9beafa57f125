import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { consumerAssignment, encodeSubscription, readSubscription, subscriptionTopics } from './consumer-protocol.ts'

/** Version 1, `t` with partitions 0 and 7, no user data. */
const bytes = Buffer.from('0001 00000001 0001 74 00000002 00000000 00000007 00000000'.replaceAll(' ', ''), 'hex')

describe('a subscription', () => {
  it('is encoded with its user data', () => {
    const encoded = encodeSubscription(['t'], Buffer.from([7]))
    assert.equal(encoded.toString('hex'), '0000 00000001 0001 74 00000001 07'.replaceAll(' ', ''))
    assert.deepEqual(readSubscription(encoded)?.topicNames, ['t'])
  })

  it('has unknown topics if its list is null', () => {
    assert.equal(subscriptionTopics(Buffer.from('0000ffffffffffffffff', 'hex')), null)
  })
})

describe('a consumer assignment', () => {
  it('is decoded into partitions by topic', () => {
    assert.deepEqual(consumerAssignment(bytes), [{ topic: 't', partitions: [0, 7] }])
    assert.deepEqual(consumerAssignment(Buffer.alloc(0)), [])
  })

  it('is decoded as null if it is truncated or malformed', () => {
    for (let length = 1; length < bytes.length - 4; length++) {
      assert.equal(consumerAssignment(bytes.subarray(0, length)), null, `${length} bytes`)
    }
    const huge = Buffer.from(bytes)
    huge.writeInt32BE(0x7fffffff, 2)
    assert.equal(consumerAssignment(huge), null)
  })
})
