/** A cluster is restored from backups whose objects it has replaced or deleted since. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId, Offset, SegmentId } from '../../../src/base/ids.ts'
import { Prng } from '../../../src/base/prng.ts'
import { flattenRope } from '../../../src/base/rope.ts'
import { giveUpApi } from '../../../src/broker/internal/messages.ts'
import { readInOrder, wantedFrom } from '../../../src/broker/records/fetch-read.ts'
import { isDiskless, isReleased, isUploaded, type Segment } from '../../../src/chain/segment.ts'
import { viewCurrentCluster } from '../../../src/engine/health/cluster-view.ts'
import { endOf } from '../../../src/log/segments/scan.ts'
import { loadDirectory } from '../../../src/objects/directory.ts'
import { parsePartitionKey, partitionObjectKey, partitionRef } from '../../../src/objects/keys.ts'
import { PartitionObjectWriter } from '../../../src/objects/object-format.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import { type BatchHeader, readBatchHeader } from '../../../src/wire/record-batch.ts'
import { KafkaClient } from '../kafka-client.ts'
import { allServe } from '../scenarios/losses.ts'
import { type Backups, backUpAll, restoreDisks, startTakingOver } from '../scenarios/old-backups.ts'
import { Cluster, inTransaction } from './testing/one-partition.ts'
import { restore } from './testing/steps.ts'

const replicated = { 'remote.storage.enable': 'true', 'retention.ms': '-1' }
const released = { ...replicated, 'local.retention.bytes': '1' }
const diskless = { 'tidelog.flush': 'store', 'retention.ms': '-1' }
const compacted = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0' }

class BackedUp extends Cluster {
  #backups: Backups = new Map()
  #objects: readonly string[] = []

  constructor(eraseWithinMs?: number) {
    super(false, eraseWithinMs)
  }

  /** Each argument is a segment, with one record for each letter. */
  async segments(...all: readonly string[]): Promise<void> {
    for (const keys of all) {
      for (const key of keys) await this.write(key, '1')
      await this.seal()
    }
  }

  async backUp(keepsReplicas = false): Promise<void> {
    const isAtRest = () => keepsReplicas || this.sealed.slice(0, -1).every(one => isReleased(one) || isDiskless(one))
    await this.until('all is uploaded', () => this.sealed.every(isUploaded) && isAtRest())
    await this.run.pass(500)
    this.#objects = this.objects
    this.#backups = await backUpAll(this.run)
  }

  async untilDeleted(count = this.#objects.length): Promise<void> {
    await this.until(
      'objects are deleted',
      () => this.#objects.filter(one => !this.objects.includes(one)).length >= count,
    )
  }

  async merge(): Promise<void> {
    await this.segments(...'z'.repeat(17))
    await this.untilDeleted()
  }

  async trimAndErase(before: number): Promise<void> {
    await this.finish(this.partition.deleteRecords(before as Offset))
    const isErased = ({ base, sealReason }: Segment) => base < before && sealReason === 'compaction'
    await this.until('its segment is rewritten', () => this.sealed.some(isErased))
    await this.until('the old objects are deleted', () => {
      const named = this.sealed.flatMap(({ archive }) => archive.map(({ object }) => object))
      return this.objects.every(one => named.includes(one))
    })
  }

  restoreDisks(): Promise<void> {
    return restoreDisks(this.run, this.#backups)
  }

  async restore(): Promise<void> {
    await this.restoreDisks()
    await startTakingOver(this.run)
  }

  async health(): Promise<string> {
    const engine = this.run.engines.find(({ node }) => !node.isLeader)!
    const { status, problems } = await this.finish(viewCurrentCluster(engine, () => engine.topics(), 3))
    return [status, ...problems.map(({ code, message }) => `${code} ${message}`)].join('\n')
  }

  /** Waits until health matches the pattern, and fails if the cluster is healthy before that. */
  async untilHealthSays(pattern: RegExp): Promise<void> {
    for (let polls = 0, said = await this.health(); !pattern.test(said); said = await this.health()) {
      assert.ok(said !== 'healthy' && ++polls < 1000, said)
      await this.run.pass(50)
    }
  }

  /** What a consumer is shown as soon as the cluster is healthy. The store must have every object by then. */
  async whenHealthy(): Promise<string> {
    await this.untilHealthSays(/^healthy/)
    const named = this.sealed.flatMap(({ archive }) => archive.map(({ object }) => object))
    assert.deepEqual(
      named.filter(one => one.startsWith('p') && !this.objects.includes(one)),
      [],
    )
    await this.until('it has a leader', () => true)
    return this.committed()
  }

  async giveUp(acceptsLoss: boolean): Promise<string[]> {
    const { nodeId } = this.run.engines.find(({ node }) => !node.isLeader)!
    const asking = new KafkaClient(this.run).call(nodeId, giveUpApi, 0, { topic: null, partition: -1, acceptsLoss })
    const { errorMessage, ranges } = await this.finish(asking)
    const rows = ranges.map(one => `${one.start}-${one.end} ${one.isCompacted ? 'compacted' : 'lost'}`)
    return errorMessage === null ? rows : [...rows, errorMessage]
  }

  async giveUpAsAdvised(): Promise<string[]> {
    await this.untilHealthSays(/OBJECTS_MISSING.*tidelog cluster give-up/)
    await this.until('all use the store', () => this.run.engines.every(({ tiering }) => tiering?.snapshots.isOpen))
    const listed = await this.giveUp(false)
    assert.match(await this.health(), /OBJECTS_MISSING/)
    assert.deepEqual(await this.giveUp(true), listed)
    return listed
  }

  async batchesFrom(from: number): Promise<BatchHeader[]> {
    const want = wantedFrom(this.partition, from as Offset, 1 << 20, { isCommitted: false })
    const [found] = await this.finish(readInOrder([want], 1 << 20, new Set([0])))
    const bytes = flattenRope(found!.records)
    const headers = []
    for (let at = 0; at < bytes.length; at += headers.at(-1)!.bytes) headers.push(readBatchHeader(bytes, at))
    return headers
  }

  keyOf(base: number, object: string): string {
    const partition = { topicId: this.run.metadata!.topicNamed('t')!.id, index: 0 }
    return partitionObjectKey({ clusterId: this.run.clusterId, partition, base: base as Offset, object })
  }
}

for (const [kind, configs] of Object.entries({ released, replicated, diskless })) {
  test(`a restore from backups recovers segments that were merged after the backup (${kind})`, async () => {
    using cluster = new BackedUp()
    await cluster.begin(configs)
    await cluster.write('aborted', '1', inTransaction(1))
    await cluster.write('committed', '1', inTransaction(2))
    await cluster.segments('a', 'b')
    await cluster.end(1, false)
    await cluster.end(2, true)
    await cluster.write('open', 'aborted', inTransaction(3))
    await cluster.write('open', 'committed', inTransaction(4))
    await cluster.segments('c', 'd')
    await cluster.backUp(kind === 'replicated')
    // The merged object gets the opposite outcomes of those that these transactions get after the restore.
    await cluster.end(3, true)
    await cluster.end(4, false)
    await cluster.merge()
    // The journal still has what followed the backup, until it is trimmed.
    if (kind === 'diskless') await cluster.run.pass(180_000)
    for (let restores = 0; restores < 2; restores++) {
      await cluster.restore()
      // Taking the store over begins a generation, which interrupts appends.
      await cluster.until('it has the store', () =>
        cluster.run.engines.every(({ tiering }) => tiering?.snapshots.isOpen),
      )
      await cluster.until('it knows its producers', () => cluster.partition.lastStableOffset !== null)
      assert.equal(cluster.partition.lastStableOffset, 6)
      await cluster.end(3, false)
      await cluster.end(4, true)
      assert.equal(await cluster.whenHealthy(), 'committed=1 a=1 b=1 open=committed c=1 d=1')
    }
    if (kind !== 'released') return
    // A later restore from the store needs the first offsets of the transactions that stay open throughout an object.
    const { base, object } = cluster.sealed[1]!.archive[0]!
    const [part] = (await cluster.finish(loadDirectory(cluster.bucket.connect(), cluster.keyOf(base, object)))).parts
    assert.deepEqual([part?.open.map(one => one.firstOffset), part?.ended], [[0, 1], null])
  })
}

test('a cluster restored from backups reports missing objects, and leaves the store unchanged until it takes over', async () => {
  using cluster = new BackedUp()
  const { run } = cluster
  await cluster.begin(released)
  await cluster.segments('a', 'b', 'c')
  await cluster.backUp()
  await cluster.merge()
  const { objects } = cluster
  await cluster.restoreDisks()
  for (const nodeId of run.nodeIds) run.start(nodeId)
  await allServe(run)
  await cluster.untilHealthSays(/OBJECTS_MISSING.*as soon as it may write.*offsets 0 to 0 of t-0/)
  await run.pass(2000)
  assert.match((await cluster.giveUp(true)).join(), /^missing objects could not be listed/)
  assert.deepEqual(cluster.objects, objects)
  for (const nodeId of run.nodeIds) run.kill(nodeId)
  await startTakingOver(run)
  assert.equal(await cluster.whenHealthy(), 'a=1 b=1 c=1')
})

test('a restore from backups ignores an object that has the expected offsets and size but other records', async () => {
  using cluster = new BackedUp()
  await cluster.begin(released)
  await cluster.segments('a', 'b', 'c')
  await cluster.backUp()
  const { base, leaderEpoch, bytes } = cluster.sealed[0]!
  await cluster.merge()
  const name = { nodeId: 0 as NodeId, incarnation: 1, number: 1 }
  const about = { partition: cluster.partition, id: 0 as SegmentId, base, leaderEpoch }
  const writer = new PartitionObjectWriter(cluster.run.clusterId, name, about)
  writer.add(buildBatch([{ key: 'x', value: '1' }], { baseOffset: base, leaderEpoch }), 0)
  assert.equal(writer.bytes, bytes)
  const stranger = { bytes: flattenRope(writer.finish(null, true).body), changedMs: 0 }
  cluster.bucket.objects.set(cluster.keyOf(base, partitionRef(name)), stranger)
  await cluster.restore()
  assert.equal(await cluster.whenHealthy(), 'a=1 b=1 c=1')
})

test('merged records survive the loss of all disks while a restored cluster is still recovering them', async () => {
  using cluster = new BackedUp()
  await cluster.begin(released)
  await cluster.segments('a', 'b', 'c')
  await cluster.backUp()
  await cluster.merge()
  const until = new Promise<void>(() => {})
  cluster.bucket.intercept = ({ kind, key }) =>
    kind === 'put' && key.includes('/p/') ? { until, isAfter: false } : null
  await cluster.restore()
  await cluster.untilHealthSays(/OBJECTS_MISSING.*looks for the records in other objects(?! as soon)/)
  await cluster.run.pass(2000)
  cluster.bucket.intercept = null
  await (await restore(cluster, true)).start()
  await allServe(cluster.run)
  assert.match(await cluster.whenHealthy(), /^a=1 b=1 c=1/)
})

test('records that retention deleted after a backup are reported as missing when the backup is restored', async () => {
  using cluster = new BackedUp()
  await cluster.begin(released)
  await cluster.segments('a', 'b', 'c', 'd')
  await cluster.backUp()
  await cluster.configure({ 'retention.bytes': String(2 * cluster.sealed[0]!.bytes) })
  await cluster.untilDeleted(2)
  await cluster.configure({ 'retention.bytes': '-1' })
  await cluster.merge()
  await cluster.restore()
  assert.deepEqual(await cluster.giveUpAsAdvised(), ['0-1 lost', '1-2 lost'])
  assert.equal(await cluster.whenHealthy(), 'c=1 d=1')
})

for (const [kind, configs] of Object.entries({ released, diskless })) {
  test(`a restore loses only the records that compaction removed after the backup (${kind})`, async () => {
    using cluster = new BackedUp()
    await cluster.begin(configs)
    await cluster.segments('ab', 'cd', 'ef', 'g')
    await cluster.backUp()
    await cluster.segments('de', 'z')
    await cluster.until('all is uploaded', () => cluster.sealed.every(isUploaded))
    await cluster.configure(compacted)
    await cluster.untilDeleted(3)
    if (kind === 'diskless') await cluster.run.pass(180_000)
    await cluster.restore()
    assert.deepEqual(await cluster.giveUpAsAdvised(), ['2-4 compacted', '4-6 compacted'])
    assert.equal(await cluster.whenHealthy(), 'a=1 b=1 c=1 f=1 g=1')
  })
}

test('a consumer reaches the end of a log in which `cluster give-up` has left only empty segments', async () => {
  using cluster = new BackedUp()
  await cluster.begin(diskless)
  await cluster.segments('ab', 'cd')
  await cluster.backUp()
  await cluster.segments('abcd', 'z')
  await cluster.until('all is uploaded', () => cluster.sealed.every(isUploaded))
  await cluster.configure(compacted)
  await cluster.untilDeleted()
  await cluster.run.pass(180_000)
  await cluster.restore()
  await cluster.giveUpAsAdvised()
  await cluster.untilHealthSays(/^healthy/)
  await cluster.until('it has a leader', () => true)
  const ends = []
  for (let from = 0; from < 4; from++)
    ends.push((await cluster.batchesFrom(from)).map(one => [one.recordCount, endOf(one)]))
  assert.deepEqual(ends, Array(4).fill([[0, 4]]))
})

for (const seed of [1, 2]) {
  test(`\`cluster give-up\` keeps each key whose newest record is outside the ranges that it lists (seed ${seed})`, async () => {
    using cluster = new BackedUp()
    const prng = new Prng(seed)
    const newest = new Map<string, number>()
    const writeRounds = async (count: number, offsets: Map<string, number>) => {
      for (let round = 0; round < count; round++) {
        for (let left = prng.between(1, 6); left > 0; left--) {
          const key = `k${prng.between(0, 25)}`
          offsets.set(key, await cluster.write(key, String(cluster.partition.highWatermark)))
        }
        await (prng.chance(0.3) ? cluster.moveLeader() : cluster.seal())
        await cluster.run.pass(prng.pick([0, 2000]))
      }
    }
    await cluster.begin({ ...released, ...compacted })
    await writeRounds(8, newest)
    await cluster.run.pass(5000)
    await cluster.backUp()
    await writeRounds(5, new Map())
    await cluster.untilDeleted(1)
    // Without one of the newer objects, some ranges have no compacted version.
    const keys = [...cluster.bucket.objects.keys()].filter(key => parsePartitionKey(key) !== null)
    if (seed % 2 === 0) cluster.bucket.objects.delete(prng.pick(keys))
    await cluster.restore()
    const listed = (await cluster.giveUpAsAdvised()).map(row => row.split(/[- ]/, 2).map(Number) as [number, number])
    await cluster.whenHealthy()
    await cluster.segments('y', 'z')
    await cluster.run.pass(5000)
    const shown = (await cluster.committed()).split(' ')
    const unlisted = [...newest].filter(([, offset]) => !listed.some(([from, to]) => from <= offset && offset < to))
    assert.deepEqual(
      unlisted.filter(([key, offset]) => !shown.includes(`${key}=${offset}`)),
      [],
    )
  })
}

test('aborted records stay hidden after a restore even if compaction has removed their abort marker', async () => {
  using cluster = new BackedUp()
  await cluster.begin(released)
  await cluster.write('aborted', '1', inTransaction(1))
  await cluster.segments('a')
  await cluster.end(1, false)
  await cluster.segments('bc')
  await cluster.write('committed', '1', inTransaction(1, 1))
  await cluster.end(1, true)
  await cluster.segments('d')
  await cluster.backUp()
  const key = cluster.keyOf(0, cluster.sealed[0]!.archive[0]!.object)
  const undeleted = cluster.bucket.objects.get(key)!
  await cluster.configure({ ...compacted, 'delete.retention.ms': '0' })
  for (let runs = 0; runs < 3; runs++) {
    await cluster.segments('c')
    await cluster.run.pass(3000)
  }
  cluster.bucket.objects.set(key, undeleted)
  await cluster.restore()
  const listed = await cluster.giveUpAsAdvised()
  assert.deepEqual([await cluster.whenHealthy(), listed], ['a=1 committed=1 d=1', ['2-5 lost']])
})

for (const [kind, configs] of Object.entries({ released, replicated, diskless })) {
  test(`a backup from before DeleteRecords erased part of a segment restores its other records (${kind})`, async () => {
    using cluster = new BackedUp(8000)
    await cluster.begin(configs)
    await cluster.write('aborted', '1', inTransaction(1))
    await cluster.write('trimmed', '1')
    await cluster.write('committed', '1', inTransaction(2))
    await cluster.write('aborted', '2', inTransaction(1, 1))
    await cluster.end(1, false)
    await cluster.segments('a')
    await cluster.end(2, true)
    await cluster.segments('b', 'c')
    await cluster.backUp(kind === 'replicated')
    await cluster.trimAndErase(2)
    if (kind === 'diskless') await cluster.run.pass(180_000)
    await cluster.restore()
    if (kind !== 'replicated') assert.deepEqual(await cluster.giveUpAsAdvised(), ['0-6 compacted'])
    assert.equal(await cluster.whenHealthy(), `${kind === 'replicated' ? 'trimmed=1 ' : ''}committed=1 a=1 b=1 c=1`)
  })
}

for (const [kind, configs] of Object.entries({ released, diskless })) {
  test(`a backup from between a trim and its erasure is restored without an operator (${kind})`, async () => {
    using cluster = new BackedUp(16_000)
    await cluster.begin(configs)
    await cluster.write('aborted', '1', inTransaction(1))
    await cluster.write('trimmed', '1')
    await cluster.write('aborted', '2', inTransaction(1, 1))
    await cluster.end(1, false)
    await cluster.segments('a', 'b', 'c')
    // A trim from before a node's first check has an unknown age, and is erased at once.
    await cluster.run.pass(2000)
    await cluster.finish(cluster.partition.deleteRecords(2 as Offset))
    await cluster.backUp()
    assert.notEqual(cluster.sealed[0]?.sealReason, 'compaction')
    await cluster.trimAndErase(2)
    if (kind === 'diskless') await cluster.run.pass(180_000)
    await cluster.restore()
    assert.equal(await cluster.whenHealthy(), 'a=1 b=1 c=1')
  })
}

test('a partly erased segment is restored even if it ends a transaction that began in an earlier segment', async () => {
  using cluster = new BackedUp(8000)
  await cluster.begin({ 'retention.ms': '-1' })
  await cluster.write('aborted', '1', inTransaction(1))
  await cluster.configure(diskless)
  await cluster.until('the topic is diskless', () => cluster.sealed.length === 1)
  await cluster.end(1, false)
  await cluster.segments('ab', 'c')
  await cluster.backUp(true)
  await cluster.trimAndErase(3)
  await cluster.run.pass(180_000)
  await cluster.restore()
  assert.deepEqual(await cluster.giveUpAsAdvised(), ['1-4 compacted'])
  assert.equal(await cluster.whenHealthy(), 'b=1 c=1')
})
