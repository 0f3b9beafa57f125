/** For tests of what replaces segments in the object store: whole nodes, driven step by step. */
import assert from 'node:assert/strict'
import type { NodeId, Offset } from '../../../../src/base/ids.ts'
import { flattenRope, ropeOf } from '../../../../src/base/rope.ts'
import { readInOrder, wantedFrom } from '../../../../src/broker/records/fetch-read.ts'
import type { Segment } from '../../../../src/chain/segment.ts'
import { compactionSettings } from '../../../../src/config/compaction-settings.ts'
import { tieringSettings } from '../../../../src/config/tiering-settings.ts'
import type { PartitionApi } from '../../../../src/engine/api/storage.ts'
import type { SimulatedBucket } from '../../../../src/io/testing/object-store.ts'
import { endOf } from '../../../../src/log/segments/scan.ts'
import { parsePartitionKey } from '../../../../src/objects/keys.ts'
import { type BatchOptions, buildBatch } from '../../../../src/wire/build-batch.ts'
import { batchHeaderBytes, controlBit, readBatchHeader } from '../../../../src/wire/record-batch.ts'
import { readRecords } from '../../../../src/wire/records.ts'
import { NodesRun } from '../../run.ts'

/** Three nodes and a topic `t` with one partition. */
export class Cluster implements Disposable {
  readonly run: NodesRun
  readonly bucket: SimulatedBucket

  constructor(isStateless: boolean, eraseWithinMs?: number) {
    const tiering = { ...tieringSettings, taskIntervalMs: 200, metadataMs: 300, ackMs: 10, blockCacheBytes: 1 << 20 }
    const compaction = { ...compactionSettings, isOn: true, idleMs: 200 }
    this.run = new NodesRun(1, {
      isStateless,
      storeShare: 1,
      isUnhurried: true,
      tuning: () => ({ tiering, compaction, ...(eraseWithinMs === undefined ? null : { eraseWithinMs }) }),
    })
    this.bucket = this.run.bucket as SimulatedBucket
  }

  async begin(configs: Record<string, string>, replicationFactor = 3): Promise<void> {
    await this.run.begin(true)
    const all = new Map(Object.entries({ 'file.delete.delay.ms': '0', ...configs }))
    await this.finish(this.run.engines[0]!.createTopic({ name: 't', partitions: 1, replicationFactor, configs: all }))
    await this.until('it has a leader', () => this.#engine !== undefined)
  }

  get #engine() {
    return this.run.engines.find(engine => engine.topicByName('t')?.partitions[0]?.isReady)
  }

  get partition(): PartitionApi {
    return this.#engine?.topicByName('t')?.partitions[0] as PartitionApi
  }

  get sealed(): Segment[] {
    return this.run.metadata?.topicNamed('t')?.partitions[0]?.chain.filter(({ state }) => state === 'sealed') ?? []
  }

  /** The names of the partition's objects in the store. */
  get objects(): string[] {
    const topicId = this.run.metadata?.topicNamed('t')?.id
    const all = [...this.bucket.objects.keys()].map(parsePartitionKey)
    return all.flatMap(one => (one !== null && one.partition.topicId === topicId ? one.object : [])).sort()
  }

  async until(what: string, isSo: () => boolean): Promise<void> {
    const hasCome = await this.run.poll(() => this.#engine !== undefined && isSo(), 50, 60_000)
    assert.deepEqual([what, hasCome, this.run.anomalies], [what, true, []])
  }

  async finish<T>(work: Promise<T>): Promise<T> {
    const done = await this.run.complete(work, 60_000)
    assert.deepEqual(this.run.anomalies, [])
    assert.ok(done !== null, 'it ends in time')
    return done.value
  }

  /** Writes a record, and resolves to its offset. */
  async write(key: string, value: string | null, options: BatchOptions = {}): Promise<number> {
    const bytes = buildBatch([{ key, value, timestampMs: this.run.scheduler.wallMs }], options)
    const outcome = await this.finish(
      this.partition.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1),
    )
    assert.ok(outcome.error === 'NONE', outcome.error)
    return outcome.baseOffset
  }

  async end(producerId: number, isCommit: boolean): Promise<void> {
    const marker = { producerId, producerEpoch: 0, coordinatorEpoch: 0, isCommit }
    assert.equal((await this.finish(this.partition.appendMarker(marker))).error, 'NONE')
  }

  async seal(): Promise<void> {
    await this.finish(Promise.resolve(this.#engine?.seal(this.partition.topicId, 0)))
    await this.until('the next segment is open', () => true)
  }

  async configure(changes: Record<string, string>): Promise<void> {
    const topic = this.run.metadata?.topicNamed('t')
    assert.ok(topic !== undefined && this.#engine !== undefined)
    const configs = new Map([...topic.configs, ...Object.entries(changes)])
    assert.equal(await this.finish(this.#engine.configureTopic(topic.id, topic.version, configs)), 'NONE')
  }

  async moveLeader(): Promise<void> {
    const leader = ((this.partition.leader % 3) + 1) as NodeId
    await this.finish(Promise.resolve(this.#engine?.electLeaders(this.partition.topicId, [{ partition: 0, leader }])))
    await this.until('it has moved', () => this.partition.leader === leader)
  }

  /** Whether the store and the disks have just what the metadata names. */
  get isTidy(): boolean {
    const named = this.sealed.flatMap(({ archive }) => archive.map(({ object }) => object)).sort()
    const bytes = this.sealed.reduce((sum, one) => sum + one.bytes * one.replicas.length, 0)
    const onDisks = this.run.engines.reduce(
      (sum, one) => sum + (one.topicByName('t')?.partitions[0]?.storedBytes ?? 0),
      0,
    )
    return String(this.objects) === String(named) && onDisks === bytes
  }

  async loseAllDisks(): Promise<void> {
    await this.until('the metadata is stored', () =>
      this.run.engines.every(({ node }) => node.stored.has(node.metadata.applied)),
    )
    for (const nodeId of this.run.nodeIds) this.run.wipe(nodeId)
    for (const nodeId of this.run.nodeIds) this.run.start(nodeId)
    await this.until('all are back', () => this.run.engines.length === 3)
  }

  /** What a consumer of committed records is shown. */
  async committed(): Promise<string> {
    const shown: string[] = []
    for (let from: number = this.partition.logStartOffset; from < this.partition.highWatermark; ) {
      const want = wantedFrom(this.partition, from as Offset, 1 << 20, { isCommitted: true })
      const [found] = await this.finish(readInOrder([want], 1 << 20, new Set([0])))
      assert.equal(found?.error, 'NONE')
      const bytes = flattenRope(found.records)
      if (bytes.length === 0) await this.run.pass(10)
      let aborted = found.aborted ?? []
      for (let at = 0; at < bytes.length; at += readBatchHeader(bytes, at).bytes) {
        const header = readBatchHeader(bytes, at)
        const ofIt = aborted.filter(one => one.producerId === header.producerId && one.firstOffset <= header.baseOffset)
        from = endOf(header)
        if (header.attributes & controlBit) aborted = aborted.filter(one => !ofIt.includes(one))
        if (header.attributes & controlBit || ofIt.length > 0) continue
        const body = ropeOf(bytes.subarray(at + batchHeaderBytes, at + header.bytes))
        for (const { key, value } of readRecords(header, body)) shown.push(`${key}=${value}`)
      }
    }
    return shown.join(' ')
  }

  [Symbol.dispose](): void {
    this.run.end()
  }
}

export const of = (producerId: number, baseSequence = 0) => ({ producerId, producerEpoch: 0, baseSequence })
export const inTransaction = (producerId: number, baseSequence = 0) => ({
  ...of(producerId, baseSequence),
  transactional: true,
})
