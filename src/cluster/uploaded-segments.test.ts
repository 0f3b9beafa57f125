import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { newestFeatureLevel, tieredStorage } from '../base/feature-levels.ts'
import type { Offset, SegmentId, TopicId } from '../base/ids.ts'
import { isReleased, type PartitionId, type Segment, type UploadedRange } from '../chain/segment.ts'
import { type Command, encodeCommand } from './commands.ts'
import { placeNext } from './control/placement.ts'
import { Metadata } from './metadata.ts'
import { decodeMetadata, encodeMetadata } from './snapshot.ts'
import { id, MetadataCluster } from './testing/cluster.ts'

/** Three nodes, a topic, and three sealed segments of ten records. */
class Tiering extends MetadataCluster {
  readonly topicId: TopicId
  readonly partition0: PartitionId
  #objects = 0

  constructor(nodes = 3) {
    super()
    this.withNodes(...Array<string>(nodes).fill(''))
    this.apply({ do: 'setFeatureLevel', level: tieredStorage })
    this.topicId = this.createTopic(0xaa, 1, { replicas: nodes, minInsync: 1 })
    this.partition0 = { topicId: this.topicId, index: 0 }
    for (let i = 0; i < 3; i++) this.roll(this.partition0)
  }

  segment(at: number): Segment {
    return this.partition(this.partition0).chain[at] as Segment
  }

  get ref() {
    return { topicId: this.topicId, partition: 0, version: this.partition(this.partition0).version }
  }

  range(base: number, end: number): UploadedRange {
    const object = `p1-1-${this.#objects++}`
    return { object, position: 64, length: 100, base: base as Offset, end: end as Offset, crc: 1, etag: '' }
  }

  archived(at: number, ...archive: readonly UploadedRange[]): Command {
    return { do: 'setArchived', ...this.ref, segment: this.segment(at).id, archive }
  }

  release(at: number): Command {
    return { do: 'releaseCopies', ...this.ref, segment: this.segment(at).id }
  }

  no(command: Command): string {
    const outcome = this.metadata.apply(command, id(0xf0000 + this.metadata.applied))
    assert.ok(!outcome.ok, `${command.do} is refused`)
    return `${outcome.error}: ${outcome.message}`
  }

  get condemned(): readonly string[] {
    return [...this.metadata.condemned.keys()]
  }
}

const folder = `p/${id(0xaa)}-0/`
const object = (base: number, name: string) => `${folder}${String(base).padStart(20, '0')}.${name}`

describe('the uploaded ranges of a segment', () => {
  it('start at its base offset, have no gaps, and only grow', () => {
    const c = new Tiering()
    assert.match(c.no(c.archived(0, c.range(1, 10))), /^INVALID: ranges follow each other/)
    assert.match(c.no(c.archived(0, c.range(0, 4), c.range(5, 10))), /^INVALID: ranges follow each other/)
    assert.match(c.no(c.archived(0, c.range(0, 5), c.range(4, 10))), /^INVALID: ranges follow each other/)
    assert.match(c.no(c.archived(0, c.range(0, 0))), /^INVALID: ranges follow each other/)
    assert.match(c.no(c.archived(0, c.range(0, 11))), /^INVALID: a range lies within/)
    const first = c.range(0, 6)
    c.apply(c.archived(0, first))
    assert.match(c.no(c.archived(0, c.range(0, 5))), /^INVALID: what is archived stays so/)
    c.apply(c.archived(0, first, c.range(6, 10)))
    assert.deepEqual(c.condemned, [])
  })

  it('may cover part of an open segment, which then cannot be sealed below the uploaded offset', () => {
    const c = new Tiering()
    c.apply(c.archived(3, c.range(30, 45)))
    assert.throws(() => c.roll(c.partition0), /only what is committed was archived/)
  })

  it('need the feature level of tiered storage', () => {
    const c = new MetadataCluster().withNodes('')
    const topicId = c.createTopic(1, 1, { replicas: 1, minInsync: 1 })
    const at = { topicId, partition: 0, version: 1, segment: 1 as SegmentId }
    const commands: Command[] = [
      { do: 'setArchived', ...at, archive: [] },
      { do: 'releaseCopies', ...at },
      { do: 'forgetObjects', keys: [] },
      { do: 'setStore', url: '', era: 0 },
    ]
    for (const [i, command] of commands.entries()) {
      const outcome = c.metadata.applyEncoded(encodeCommand(command, id(0x500 + i)))
      assert.equal(outcome.ok || outcome.error, 'FEATURE', command.do)
    }
  })
})

describe('the local replicas of a segment', () => {
  it('can be released only if it is sealed and fully uploaded, and cannot be added again', () => {
    const c = new Tiering()
    assert.match(c.no(c.release(0)), /^INVALID: the archive does not have all of it/)
    assert.match(c.no(c.release(3)), /^STALE: the segment is open/)
    c.apply(c.archived(0, c.range(0, 10)))
    const stale = c.release(0)
    c.apply(c.release(0))
    assert.match(c.no(stale), /^STALE/)
    assert.ok(isReleased(c.segment(0)))
    assert.deepEqual(c.segment(0).complete, [])
    assert.throws(() => c.addReplica(c.partition0, c.segment(0), 1 as never), /no node has to keep/)
  })

  it("do not delay the segment's deletion by retention once they are released", () => {
    const c = new Tiering()
    for (const at of [0, 1]) {
      c.apply(c.archived(at, c.range(at * 10, at * 10 + 10)))
      c.apply(c.release(at))
    }
    c.apply({ do: 'advanceStart', ...c.ref, offset: 20 as Offset })
    assert.equal(c.segment(0).base, 20)
    assert.deepEqual(c.condemned, [object(0, '1-1-0'), object(10, '1-1-1')])
  })
})

describe('the command that removes a segment from tiered storage', () => {
  it("requires enough local replicas, and marks the segment's objects for deletion", () => {
    const c = new Tiering()
    c.apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
    const forget = (at: number): Command => ({ do: 'forgetArchive', ...c.ref, segment: c.segment(at).id })
    c.apply(c.archived(0, c.range(0, 4), c.range(4, 10)))
    c.apply(c.archived(1, c.range(10, 20)))
    c.apply(c.release(1))
    assert.match(c.no(forget(1)), /^INVALID: fewer complete copies than the quorum/)
    assert.match(c.no(forget(3)), /^STALE: the segment is open/)
    c.apply(forget(0))
    assert.deepEqual(c.segment(0).archive, [])
    assert.deepEqual(c.condemned, [object(0, '1-1-0'), object(4, '1-1-1')])
    const { version } = c.ref
    c.apply(forget(0))
    assert.equal(c.ref.version, version)
  })
})

describe('an object in the object store', () => {
  it('is marked for deletion when another object replaces it', () => {
    const c = new Tiering()
    c.apply(c.archived(0, c.range(0, 4), c.range(4, 10)))
    c.apply(c.archived(0, c.range(0, 10)))
    const { applied } = c.metadata
    assert.deepEqual(
      [...c.metadata.condemned],
      [
        [object(0, '1-1-0'), applied],
        [object(4, '1-1-1'), applied],
      ],
    )
    c.apply({ do: 'forgetObjects', keys: [object(0, '1-1-0'), 'never there'] })
    assert.deepEqual(c.condemned, [object(4, '1-1-1')])
  })

  it('is marked for deletion when compaction replaces its segment with an uploaded one', () => {
    const c = new Tiering()
    c.apply(c.archived(0, c.range(0, 10)))
    const first = c.segment(0)
    const second = c.segment(1)
    const facts = { bytes: 5, maxTimestamp: 1, checksum: 2, replicas: [] }
    const replace = (archive: readonly UploadedRange[]): Command => {
      return { do: 'replaceSealed', ...c.ref, old: [first.id, second.id], compacted: { ...facts, archive } }
    }
    assert.match(c.no(replace([])), /^INVALID: fewer complete copies/)
    assert.match(c.no(replace([c.range(0, 19)])), /^INVALID: fewer complete copies/)
    c.apply(replace([c.range(0, 20)]))
    assert.ok(isReleased(c.segment(0)))
    assert.deepEqual(c.condemned, [object(0, '1-1-0')])
  })

  it('is marked for deletion with the folder of its partition when the topic is purged', () => {
    const c = new Tiering()
    c.apply(c.archived(0, c.range(0, 4), c.range(4, 10)))
    const empty = c.createTopic(0xbb, 1)
    for (const topicId of [c.topicId, empty]) {
      c.apply({ do: 'deleteTopic', topicId })
      assert.deepEqual(c.condemned, topicId === empty ? [folder] : [])
      c.apply({ do: 'purgeTopic', topicId })
    }
    assert.deepEqual(c.condemned, [folder])
  })
})

describe('the object store of a cluster', () => {
  it('is recorded in the metadata with a restore counter (era) that never decreases', () => {
    const c = new Tiering()
    c.apply({ do: 'setStore', url: 's3://logs/tide', era: 2 })
    assert.match(c.no({ do: 'setStore', url: 's3://other', era: 1 }), /^STALE: the cluster is in era 2/)
    const { nextSegmentId, nextProducerId } = c.metadata
    c.apply({ do: 'setStore', url: 's3://logs/tide', era: 3, skippedIds: 1000 })
    const restored = decodeMetadata(encodeMetadata(c.metadata))
    assert.deepEqual([restored.storeUrl, restored.era], ['s3://logs/tide', 3])
    assert.deepEqual([restored.nextSegmentId, restored.nextProducerId], [nextSegmentId + 1000, nextProducerId + 1000])
  })
})

describe('a partition that was restored from the object store', () => {
  for (const [start, base] of [
    [0, 10],
    [25, 25],
  ] as const) {
    it(`continues at its uploaded end or its log start offset, whichever is higher: ${base}`, () => {
      const c = new Tiering(1)
      c.apply(c.archived(0, c.range(0, 10)))
      const topic = c.metadata.topics.get(c.topicId)
      const before = c.partition(c.partition0)
      const segment = { ...c.segment(0), replicas: [], complete: [] }
      const restored = new Metadata()
      restored.featureLevel = tieredStorage
      restored.nextSegmentId = 1000
      for (const [nodeId, node] of c.metadata.nodes) restored.nodes.set(nodeId, node)
      const chain = start > 10 ? [] : [segment]
      restored.putTopic({ ...topic!, partitions: [{ ...before, chain, logStartOffset: start as Offset }] })
      const next = placeNext({
        metadata: restored,
        partition: c.partition0,
        isLive: () => true,
        avoid: [],
        reason: 'none',
      })
      const outcome = restored.apply({ do: 'openFirst', ...c.ref, next: next!, nowMs: 1 }, id(1))
      assert.ok(outcome.ok, JSON.stringify(outcome))
      const after = restored.partition(c.partition0)
      const open = after?.chain.at(-1)
      assert.deepEqual([open?.base, open?.state, open?.leaderEpoch], [base, 'open', before.leaderEpoch + 1])
    })
  }
})
