import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { DiskId, NodeId, Offset, TopicId } from '../base/ids.ts'
import fc from '../base/testing/fast-check.ts'
import {
  claimKey,
  metadataFolder,
  metadataSnapshotKey,
  parseMetadataKey,
  parsePartitionKey,
  parsePartitionRef,
  partitionFolder,
  partitionObjectKey,
  partitionRef,
} from './keys.ts'

const id = fc.stringMatching(/^[0-9a-f]{32}$/)
/** Parsed ones are plain objects. */
const plain = { noNullPrototype: true }
const count = fc.nat({ max: Number.MAX_SAFE_INTEGER })
const name = fc.record({ nodeId: fc.nat() as fc.Arbitrary<NodeId>, incarnation: count, number: count }, plain)
const partition = fc.record({ topicId: id as fc.Arbitrary<TopicId>, index: fc.nat() }, plain)
const object = fc.record(
  {
    clusterId: id,
    partition,
    base: count as fc.Arbitrary<Offset>,
    object: name.map(partitionRef),
  },
  plain,
)
const copy = fc.record(
  {
    era: count,
    applied: count,
    nodeId: fc.nat() as fc.Arbitrary<NodeId>,
    incarnation: count,
    number: count,
  },
  plain,
)

describe('object keys', () => {
  it('have a fixed format', () => {
    const clusterId = '0123456789abcdef0123456789abcdef'
    const one = { topicId: 'f'.repeat(32) as TopicId, index: 3 }
    const ref = partitionRef({ nodeId: 1 as NodeId, incarnation: 42, number: 7 })
    assert.equal(ref, 'p1-42-7')
    const key = partitionObjectKey({ clusterId, partition: one, base: 1000 as Offset, object: ref })
    assert.equal(key, `a4/${clusterId}/p/${'f'.repeat(32)}-3/00000000000000001000.1-42-7`)
  })

  it('parse back to the values that they were built from', () => {
    fc.assert(fc.property(object, one => assert.deepEqual(parsePartitionKey(partitionObjectKey(one)), one)))
    fc.assert(fc.property(name, one => assert.deepEqual(parsePartitionRef(partitionRef(one)), one)))
    fc.assert(
      fc.property(id, copy, (cluster, one) =>
        assert.deepEqual(parseMetadataKey(metadataSnapshotKey(cluster, one)), { kind: 'copy', ...one }),
      ),
    )
  })

  it('are in the folder of their partition, and sort by offset', () => {
    fc.assert(
      fc.property(object, count, (one, other) => {
        const keys = [one.base, other as Offset].map(base => partitionObjectKey({ ...one, base }))
        assert.ok(keys.every(key => key.startsWith(partitionFolder(one.clusterId, one.partition))))
        assert.equal((keys[0] as string) < (keys[1] as string), one.base < other)
      }),
    )
  })

  it('of metadata snapshots sort by era (the restore counter) and then by applied Raft index', () => {
    fc.assert(
      fc.property(id, copy, copy, id, (cluster, a, b, disk) => {
        const x = metadataSnapshotKey(cluster, a)
        const y = metadataSnapshotKey(cluster, b)
        if (a.era !== b.era || a.applied !== b.applied)
          assert.equal(x < y, a.era < b.era || (a.era === b.era && a.applied < b.applied))
        const claim = claimKey(cluster, b.era, disk as DiskId)
        assert.deepEqual(parseMetadataKey(claim), { kind: 'claim', era: b.era, diskId: disk })
        assert.equal(x < claim, a.era <= b.era)
        assert.ok([x, claim].every(key => key.startsWith(metadataFolder(cluster))))
      }),
    )
  })

  it('of other programs, and malformed keys, are rejected by the parser', () => {
    const good = `b8/${'1'.repeat(32)}/p/${'f'.repeat(32)}-3/00000000000000001000.1-42-7`
    // Its first two digits are another folder's.
    for (const key of ['', 'a', good, `${good}.tmp`, good.toUpperCase(), `x/${good}`])
      assert.equal(parsePartitionKey(key), null)
    fc.assert(fc.property(fc.string(), key => parsePartitionKey(key) === null && parseMetadataKey(key) === null))
    for (const ref of ['p1-2', 'p01-2-3', 'b1-2-3', 'p1-2-3-4', 'p-1-2-3']) assert.equal(parsePartitionRef(ref), null)
  })
})
