/** A store in memory that may stop at any request, and a cluster that has records in it, for tests of restores. */
import assert from 'node:assert/strict'
import { crc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import { tieredStorage } from '../../base/feature-levels.ts'
import type { LeaderEpoch, LogIndex, NodeId, Offset, SegmentId, Term, TopicId } from '../../base/ids.ts'
import { flattenRope, type Rope, ropeOf, sliceRope } from '../../base/rope.ts'
import { encodeMetadata, toFile } from '../../cluster/snapshot.ts'
import { disk, MetadataCluster } from '../../cluster/testing/cluster.ts'
import type { ListStart, ObjectPage, ObjectRange, ObjectStore } from '../../io/object-store.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { stampBatch } from '../../wire/record-batch.ts'
import { metadataSnapshotKey, partitionObjectKey, partitionRef } from '../keys.ts'
import { encodeClusterSnapshot } from '../metadata-snapshot.ts'
import { PartitionObjectWriter, rangeOf } from '../object-format.ts'

export class Killed extends Error {}

export class MemoryStore implements ObjectStore {
  readonly objects = new Map<string, Buffer>()
  /** Every page with keys comes after this many truncated pages without any. */
  emptyPages = 0
  /** Pages are short, so that tests turn them. */
  pageKeys = 5
  /** Before each request; what it throws ends the request before anything has happened. */
  before: (request: string, key: string) => void | Promise<void> = () => {}

  async put(key: string, body: Rope, sum: number, onlyNew: boolean): Promise<'stored' | 'exists'> {
    await this.before('put', key)
    if (onlyNew && this.objects.has(key)) return 'exists'
    const bytes = Buffer.from(flattenRope(body))
    assert.equal(crc32c(bytes), sum, 'the sum is that of the body')
    this.objects.set(key, bytes)
    return 'stored'
  }

  async get(key: string, range: ObjectRange): Promise<{ bytes: Rope; size: number }> {
    await this.before('get', key)
    const all = this.objects.get(key)
    if (all === undefined) throw new TidelogError('STORE_MISSING', `there is no object ${key}`)
    const from = 'last' in range ? Math.max(0, all.length - range.last) : range.from
    const to = 'last' in range ? all.length : Math.min(all.length, from + range.length)
    return { bytes: sliceRope(ropeOf(all), from, to), size: all.length }
  }

  async list(folder: string, start: ListStart): Promise<ObjectPage> {
    await this.before('list', folder)
    const [skipped, after = ''] = typeof start === 'string' ? [0, start] : start.token.split(' ')
    if (Number(skipped) < this.emptyPages)
      return { entries: [], isAll: false, next: { token: `${Number(skipped) + 1} ${after}` }, storeTimeMs: 0 }
    const keys = [...this.objects.keys()].filter(key => key.startsWith(folder) && key > after).sort()
    const entries = keys
      .slice(0, this.pageKeys)
      .map(key => ({ key, size: this.objects.get(key)?.length ?? 0, changedMs: 0 }))
    return { entries, isAll: keys.length <= this.pageKeys, storeTimeMs: 0 }
  }

  async remove(keys: readonly string[]): Promise<readonly string[]> {
    await this.before('remove', keys[0] ?? '')
    for (const key of keys) this.objects.delete(key)
    return []
  }

  async close(): Promise<void> {}
}

export const clusterId = 'c1'.repeat(16)

/** One node, and a topic, with one partition if nothing else is said, of whose segments some records are in the store. */
export class StoredCluster {
  readonly store: MemoryStore
  readonly cluster = new MetadataCluster().withNodes('')
  readonly topicId: TopicId
  #number = 0

  constructor(store = new MemoryStore(), firstSegmentId = 1, partitions = 1) {
    this.store = store
    this.cluster.metadata.nextSegmentId = firstSegmentId
    this.topicId = this.cluster.createTopic(7, partitions, { replicas: 1, minInsync: 1 })
    this.cluster.apply({ do: 'setFeatureLevel', level: tieredStorage })
  }

  get partition() {
    return { topicId: this.topicId, index: 0 }
  }

  get record() {
    const record = this.cluster.metadata.partition(this.partition)
    assert.ok(record)
    return record
  }

  /** Ends the open segment ten records after its base; returns its id. */
  roll(): SegmentId {
    const { id } = this.cluster.last(this.partition)
    this.cluster.roll(this.partition)
    return id
  }

  /** Puts records [base, end) of a segment, one to a batch; the metadata hears of it by `note`. */
  async upload(segment: number, base: number, end: number, incarnation = 1) {
    const name = { nodeId: 1 as NodeId, incarnation, number: this.#number++ }
    const about = { partition: this.partition, id: segment as SegmentId, leaderEpoch: 0 as LeaderEpoch }
    const writer = new PartitionObjectWriter(clusterId, name, { ...about, base: base as Offset })
    for (let offset = base; offset < end; offset++) {
      const batch = buildBatch([{ value: `record ${offset}`, timestampMs: 1000 + offset }])
      stampBatch(ropeOf(batch), offset as Offset, about.leaderEpoch)
      writer.add(batch, 0)
    }
    const { body, crc32c: sum, part } = writer.finish(null, true)
    const object = partitionRef(name)
    const key = partitionObjectKey({ clusterId, partition: this.partition, base: base as Offset, object })
    await this.store.put(key, body, sum, false)
    return { object, part, range: rangeOf(object, part), key }
  }

  note(segment: SegmentId, range: ReturnType<typeof rangeOf>): void {
    const { version, chain } = this.record
    const archive = [...(chain.find(one => one.id === segment)?.archive ?? []), range]
    this.cluster.apply({ do: 'setArchived', topicId: this.topicId, partition: 0, version, segment, archive })
  }

  async copy(highWatermark: number, incarnation = 1): Promise<string> {
    const { metadata } = this.cluster
    const membership = [{ nodeId: 1 as NodeId, diskId: disk(0xd1), role: 'voter' as const }]
    const snapshot = { index: 9 as LogIndex, term: 2 as Term, membership, data: encodeMetadata(metadata), checksum: 0 }
    const partitions = metadata.topics.get(this.topicId)?.partitions ?? []
    const offsets = [{ topicId: this.topicId, offsets: partitions.map(() => highWatermark as Offset) }]
    const { body, crc32c: sum } = encodeClusterSnapshot(
      clusterId,
      toFile(snapshot, { term: 2 as Term, votedFor: null }),
      offsets,
    )
    const { era, applied } = metadata
    const key = metadataSnapshotKey(clusterId, {
      era,
      applied,
      nodeId: 1 as NodeId,
      incarnation,
      number: this.#number++,
    })
    await this.store.put(key, body, sum, false)
    return key
  }
}
