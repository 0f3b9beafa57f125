import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { crc32c } from '../../base/crc32c.ts'
import { newestFeatureLevel, tieredStorage } from '../../base/feature-levels.ts'
import type { Offset } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { ropeOf } from '../../base/rope.ts'
import { machineClock } from '../../broker/testing/engine-broker.ts'
import type { PartitionId } from '../../chain/segment.ts'
import { giveUpObjects } from '../../cluster/losses.ts'
import { id, MetadataCluster } from '../../cluster/testing/cluster.ts'
import { tieringSettings } from '../../config/tiering-settings.ts'
import type { Clock, ClockTrust } from '../../io/clock.ts'
import { SimulatedBucket } from '../../io/testing/object-store.ts'
import { firstRepairNumber, parsePartitionKey, partitionObjectKey } from '../../objects/keys.ts'
import { OrphanDetector } from '../../objects/orphans.ts'
import type { TieringDeps } from './deps.ts'
import { OrphanSweeper } from './sweep.ts'

/** A store that answers at once. */
const noDelay: Clock = {
  ...machineClock,
  setTimer(_, task) {
    queueMicrotask(task)
    return { cancel: () => {} }
  },
}
const clusterId = 'c'.repeat(32)
const dayMs = 86_400_000
const minuteMs = 60_000

/** Node 1 in its second life; a partition of which [0, 20) is in the store, in two objects of its first life. */
class Swept extends MetadataCluster {
  readonly partition0: PartitionId
  readonly bucket = new SimulatedBucket(noDelay, new Prng(1))
  readonly problems: string[] = []
  readonly sweeper: OrphanSweeper
  readonly named: string[] = []
  suspicions = 0
  counts = true
  trust: ClockTrust = 'full'
  #nowMs = 0

  constructor() {
    super()
    this.withNodes('').apply({ do: 'setFeatureLevel', level: tieredStorage })
    this.bucket.latencyMs = [0, 0]
    const topicId = this.createTopic(0xaa, 1, { replicas: 1, minInsync: 1 })
    this.partition0 = { topicId, index: 0 }
    for (const base of [0, 10, 20]) {
      this.roll(this.partition0)
      if (base < 20) this.#archive(base)
    }
    this.start(1)
    const node = { isLeader: true, metadata: this.metadata }
    const parts = {
      clock: { ...machineClock, monotonicMs: () => this.#nowMs, trust: () => this.trust },
      node: () => node,
      settings: tieringSettings,
      clusterId,
      storeFor: () => this.bucket.connect(),
      report: ({ what }: { readonly what: string }) => this.problems.push(what),
    }
    const replicas = { isOpen: true, checkAgain: async () => this.counts }
    this.sweeper = new OrphanSweeper(parts as unknown as TieringDeps, replicas, () => this.suspicions++)
  }

  #archive(base: number): void {
    const { version, chain } = this.partition(this.partition0)
    const { id: segment, end } = chain.find(one => one.base === base)!
    const archive = [
      { object: `p1-1-${base}`, position: 0, length: 1, base: base as Offset, end: end!, crc: 0, etag: '' },
    ]
    this.apply({ do: 'setArchived', topicId: this.partition0.topicId, partition: 0, version, segment, archive })
    const key = this.key(`p1-1-${base}`, base)
    this.named.push(key)
    this.bucket.objects.set(key, { bytes: Buffer.from(key), changedMs: 0 })
  }

  key(object: string, base: number, partition = this.partition0): string {
    return partitionObjectKey({ clusterId, partition, base: base as Offset, object })
  }

  async put(...keys: readonly string[]): Promise<void> {
    const store = this.bucket.connect()
    for (const key of keys) await store.put(key, ropeOf(Buffer.from(key)), crc32c(Buffer.from(key)), false)
  }

  /** All folders once. */
  async round(checks = 256, everyMs = minuteMs): Promise<void> {
    for (let i = 0; i < checks; i++) {
      this.#nowMs += everyMs
      await this.sweeper.check()
    }
  }

  /** The keys in the bucket other than the named objects. Asserts that all named objects exist. */
  get left(): string[] {
    assert.ok(this.named.every(key => this.bucket.objects.has(key)))
    return [...this.bucket.objects.keys()].filter(key => !this.named.includes(key)).sort()
  }
}

describe('an orphaned object in the object store', () => {
  it('is any object that the metadata does not reference and no upload, repair or restore needs', () => {
    const c = new Swept()
    const orphans = () => new OrphanDetector(c.metadata)
    const has = (object: string, base: number) => orphans().has(parsePartitionKey(c.key(object, base))!)
    assert.ok(has('p1-1-7', 0))
    assert.ok(has('p1-1-7', 15))
    assert.ok(!has('p1-1-10', 10), 'the record names it')
    assert.ok(has('p1-2-7', 0), 'its life goes on, and names nothing there any more')
    assert.ok(!has(`p1-2-${firstRepairNumber}`, 0), 'it may take the place of something damaged')
    assert.ok(!has('p1-2-7', 20), 'it is being uploaded')
    assert.ok(!has('p1-3-7', 0), 'nobody knows that life')
    assert.ok(!has('p9-1-7', 0), 'nobody knows that node')
    assert.ok(!has('p1-1-7', 20), 'a restore may be taking it in')
    const gone = { topicId: id(0xbb), index: 0 }
    const ofGone = parsePartitionKey(c.key('p1-1-7', 20, gone))!
    assert.ok(orphans().has(ofGone))
    c.metadata.condemn(`p/${gone.topicId}-0/`, 1)
    assert.ok(!orphans().has(ofGone), 'it is to be deleted with its folder')
  })
})

it('the cleanup of orphaned objects covers more key prefixes per run if it runs rarely', async () => {
  const c = new Swept()
  await c.put(c.key('p1-1-7', 0))
  c.bucket.clockAheadMs = dayMs
  await c.round(4, tieringSettings.sweepRoundMs / 4)
  assert.equal(c.left.length, 1, 'the first round only counts')
  await c.round(5, tieringSettings.sweepRoundMs / 4)
  assert.deepEqual(c.left, [])
})

/** A sweep that has found too much in one folder, and left all of it. */
async function stopped(): Promise<Swept> {
  const c = new Swept()
  await c.put(...Array.from({ length: 101 }, (_, i) => c.key(`p1-1-${1000 + i}`, 0)))
  c.bucket.clockAheadMs = dayMs + 1000
  await c.round()
  await c.round()
  assert.equal(c.left.length, 101)
  return c
}

describe('the cleanup of orphaned objects', () => {
  it('deletes nothing while the clock of its node is wrong', async () => {
    const c = new Swept()
    await c.put(c.key('p1-1-7', 0))
    await c.round()
    c.bucket.clockAheadMs = dayMs + 1000
    c.trust = 'timeouts'
    await c.round()
    assert.equal(c.left.length, 1)
    c.trust = 'full'
    await c.round()
    assert.deepEqual(c.left, [])
  })

  it('only counts them in its first pass, and later deletes old orphans and nothing else', async () => {
    const c = new Swept()
    const orphan = c.key('p1-1-7', 0)
    const foreign = `${c.key('p1-1-7', 0)}.txt`
    const another = orphan.replace(clusterId, 'd'.repeat(32))
    await c.put(orphan, foreign, another)
    await c.round()
    assert.equal(c.sweeper.figures.orphans, 0, 'it is young')
    c.bucket.clockAheadMs = dayMs + 1000
    await c.round()
    assert.deepEqual(c.left, [foreign, another].sort())
    assert.deepEqual(c.sweeper.figures, { orphans: 0, removed: 1, stopped: null, examples: [] })
    const next = new Swept()
    await next.put(orphan)
    next.bucket.clockAheadMs = dayMs + 1000
    await next.round()
    assert.deepEqual([next.left, next.sweeper.figures.orphans], [[orphan], 1], 'the first round only counts')
    next.counts = false
    await next.round()
    assert.deepEqual(next.left, [orphan], 'the cluster was restored elsewhere')
    next.bucket.trouble = 'STORE_BUSY'
    await next.round()
    next.bucket.trouble = null
    next.counts = true
    await next.round()
    assert.deepEqual(next.left, [])
    assert.deepEqual(next.problems, [])
  })

  it('keeps a possible replacement of a missing object until an operator accepts the loss', async () => {
    const c = new Swept()
    const merged = c.key(`p1-1-${firstRepairNumber}`, 0)
    await c.put(merged)
    c.bucket.objects.delete(c.named.pop() as string)
    c.bucket.clockAheadMs = dayMs + 1000
    await c.round()
    await c.round()
    assert.deepEqual([c.left, c.suspicions], [[merged], 2])
    const { version, chain } = c.partition(c.partition0)
    const about = { topicId: c.partition0.topicId, partition: 0 }
    const giveUp = { do: 'giveUpObjects', ...about, base: 10 as Offset, object: 'p1-1-10' } as const
    assert.equal(giveUpObjects(c.partition(c.partition0), giveUp).ok, false, 'it has a replica')
    c.apply({ do: 'releaseCopies', ...about, version, segment: chain[1]!.id })
    assert.equal(giveUpObjects(c.partition(c.partition0), { ...giveUp, object: 'p1-1-9' }).ok, false)
    c.apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
    c.apply(giveUp)
    await c.round()
    assert.deepEqual(c.left, [])
    await c.put(c.key('p1-1-7', 10))
    c.bucket.clockAheadMs += dayMs + 1000
    await c.round()
    assert.deepEqual(c.left, [], 'the sweep does not end at the gap')
  })

  it('resumes when an operator allows a mass deletion, even in the middle of a pass', async () => {
    const c = await stopped()
    const underWay = c.round()
    c.sweeper.goOn()
    await underWay
    assert.deepEqual(c.left, [])
  })

  it('stops before it deletes many objects, until an operator allows it', async () => {
    const c = await stopped()
    assert.match(c.problems.join(), /^101 of 103 objects in a folder/)
    assert.notEqual(c.sweeper.figures.stopped, null)
    assert.equal(c.sweeper.figures.examples.length, 10)
    c.sweeper.goOn()
    await c.round()
    assert.deepEqual([c.left.length, c.sweeper.figures.removed, c.problems.length], [0, 101, 1])
  })
})
