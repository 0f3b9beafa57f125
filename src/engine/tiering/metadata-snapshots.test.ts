import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import { floorLevel } from '../../base/feature-levels.ts'
import type { NodeId, TopicId } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { encodeCommand } from '../../cluster/commands.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { disk } from '../../cluster/testing/cluster.ts'
import { tieringSettings } from '../../config/tiering-settings.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { MetadataUploadTracker } from '../../node/stored-metadata.ts'
import { listMetadata } from '../../objects/metadata-folder.ts'
import { clusterId, MemoryStore, StoredCluster } from '../../objects/testing/stored-cluster.ts'
import { restoreDisk } from '../../restore/from-store/restoring.ts'
import { MetadataSnapshots } from './metadata-snapshots.ts'
import type { SnapshotSourceNode } from './ownership-check.ts'

const url = './store'

/** A life of the node of a cluster. */
class Incarnation {
  readonly clock = new ManualClock()
  readonly problems: string[] = []
  readonly snapshots: MetadataSnapshots
  readonly metadata: Metadata
  highWatermark = 0
  isLeader = true
  isOlder: boolean
  #numbers = 0

  constructor(store: MemoryStore, metadata: Metadata, incarnation = 1, isOlder = false, isAccepted = false) {
    this.isOlder = isOlder
    this.metadata = metadata
    metadata.featureLevel = floorLevel
    const nodeId = 1 as NodeId
    const name = () => ({ nodeId, incarnation, number: this.#numbers++ })
    const stored = new MetadataUploadTracker({ metadata, isLeader: true, others: [], ports: this } as never)
    const apply = metadata.apply.bind(metadata)
    metadata.apply = (command, requestId) => {
      const outcome = apply(command, requestId)
      stored.copier?.onCommand(encodeCommand(command, requestId))
      return outcome
    }
    const node = () => {
      const { isLeader } = this
      const raft = { applied: 5, term: 3, snapshot: null, termOf: () => 3, membership: [], votedFor: null }
      const peer = { nodeId, diskId: disk(0xd1), incarnation }
      return {
        isRegistered: true,
        isLeader,
        leader: isLeader ? 1 : 2,
        metadata,
        raft,
        peer,
        stored,
        catchUp: async () => true,
      } as never as SnapshotSourceNode
    }
    this.snapshots = new MetadataSnapshots({
      store,
      storeUrl: url,
      clusterId,
      clock: this.clock,
      lifetime: { watch: (_name, run) => run },
      settings: tieringSettings,
      node,
      saveMetadata: async () => {},
      onEmptied: () => {},
      older: {
        isKnown: this.isOlder,
        note: () => {
          this.isOlder = true
        },
        isAccepted,
      },
      nextName: name,
      topics: () => [{ id: 'aa'.repeat(16), partitions: [{ highWatermark: this.highWatermark }] }] as never,
      propose: async command => metadata.apply(command, this.#newId()),
      report: ({ what }) => this.problems.push(what),
    })
    this.snapshots.start()
  }

  #newId(): TopicId {
    return new Prng(this.#numbers++).bytes(16).toString('hex') as TopicId
  }

  async run(ms: number): Promise<void> {
    for (let at = 0; at < ms; at += 1000) await this.clock.run(Math.min(1000, ms - at))
    for (let i = 0; i < 20; i++) await this.clock.run(0)
  }
}

const copiesIn = async (store: MemoryStore) => (await listMetadata(store, clusterId)).snapshots

describe('metadata snapshots in the object store', () => {
  it('are uploaded at startup and when high watermarks have changed, and the newest three are kept', async () => {
    const { store, cluster } = new StoredCluster()
    const lifetime = new Incarnation(store, cluster.metadata)
    assert.equal(lifetime.snapshots.isOpen, false)
    await lifetime.run(200)
    assert.equal(lifetime.snapshots.isOpen, true)
    assert.equal(cluster.metadata.storeUrl, url)
    const requests: string[] = []
    store.before = request => {
      requests.push(request)
    }
    await lifetime.run(600_000)
    assert.deepEqual(requests, [], 'ten idle minutes ask for nothing')
    lifetime.highWatermark = 5
    await lifetime.run(310_000)
    assert.deepEqual(requests.slice(0, 3), ['put', 'get', 'list'])
    for (let i = 0; i < 4; i++) {
      cluster.createTopic(100 + i, 1, { replicas: 1, minInsync: 1 })
      lifetime.highWatermark++
      await lifetime.run(910_000)
    }
    const { applied } = cluster.metadata
    assert.deepEqual(
      (await copiesIn(store)).map(snapshot => snapshot.applied),
      [applied - 2, applied - 1, applied],
    )
  })

  for (const how of ['for each key', 'as a whole']) {
    it(`do not pile up on an idle cluster while deletes are denied ${how}`, async () => {
      const { store, cluster } = new StoredCluster()
      const { remove } = store
      store.remove = async keys => {
        if (how === 'as a whole') throw new TidelogError('STORE_DENIED', 'AccessDenied')
        return keys
      }
      for (let i = 1; i < 4; i++) await new Incarnation(store, cluster.metadata, i).run(200)
      const lifetime = new Incarnation(store, cluster.metadata, 4)
      await lifetime.run(200_000)
      assert.deepEqual([(await copiesIn(store)).length, lifetime.snapshots.isOpen], [4, true])
      store.remove = remove
      await new Incarnation(store, cluster.metadata, 5).run(200)
      assert.equal((await copiesIn(store)).length, 3)
    })
  }

  it('include the last changes and the progress of the corruption check after a graceful stop', async () => {
    const { store, cluster } = new StoredCluster()
    const lifetime = new Incarnation(store, cluster.metadata)
    await lifetime.run(200)
    assert.equal(lifetime.snapshots.scrubbed, null)
    cluster.createTopic(100, 1, { replicas: 1, minInsync: 1 })
    lifetime.snapshots.scrubbed = { next: 7, atMs: 1234 }
    await lifetime.snapshots.uploadLast()
    assert.equal((await copiesIn(store)).at(-1)?.applied, cluster.metadata.applied)
    const count = store.objects.size
    await lifetime.snapshots.uploadLast()
    assert.equal(store.objects.size, count, 'nothing has changed since')
    const next = new Incarnation(store, cluster.metadata, 2)
    await next.run(200)
    assert.deepEqual(next.snapshots.scrubbed, { next: 7, atMs: 1234 })
  })

  it('must be read back successfully before a segment that they list may be deleted locally', async () => {
    const stored = new StoredCluster()
    const lifetime = new Incarnation(stored.store, stored.cluster.metadata)
    const segment = stored.roll()
    await stored.copy(0, 0)
    stored.note(segment, (await stored.upload(segment, 0, 10)).range)
    let hasPut = false
    stored.store.before = request => {
      hasPut ||= request === 'put'
      if (request === 'get' && hasPut) throw new TidelogError('STORE_BUSY', 'later')
    }
    await lifetime.run(10_000)
    assert.equal(lifetime.snapshots.saysUploaded(stored.partition, segment), false)
    assert.match(lifetime.problems.join(), /no metadata snapshot is uploaded: later/)
    stored.store.before = () => {}
    await lifetime.run(30_000)
    assert.equal(lifetime.snapshots.saysUploaded(stored.partition, segment), true)
  })

  it('are followed by a log, which must have a command before the objects that it frees are deleted', async () => {
    const { store, cluster } = new StoredCluster()
    const lifetime = new Incarnation(store, cluster.metadata)
    await lifetime.run(200)
    const { applied } = cluster.metadata
    cluster.createTopic(100, 1, { replicas: 1, minInsync: 1 })
    assert.equal(lifetime.snapshots.hasCommands(applied), true)
    assert.equal(lifetime.snapshots.hasCommands(applied + 1), false)
    await lifetime.run(20_000)
    assert.equal(lifetime.snapshots.hasCommands(applied + 1), true)
    assert.equal(await lifetime.snapshots.checkAgain(), true)
  })

  it('are no longer uploaded once the cluster has been restored somewhere else', async () => {
    const { store, cluster } = new StoredCluster()
    const lifetime = new Incarnation(store, cluster.metadata)
    await lifetime.run(200)
    const io = { store, disk: new MemoryDisk(), random: new Prng(1), nowMs: 0, warn: assert.fail }
    await restoreDisk(io, clusterId, null)
    assert.equal(lifetime.snapshots.isOpen, true)
    assert.equal(await lifetime.snapshots.checkAgain(), false)
    assert.equal(lifetime.snapshots.isOpen, false)
    assert.match(
      lifetime.snapshots.problem ?? '',
      /restored from its object store elsewhere, or tidelog cluster recover .*\(era 1, and this is era 0\)/,
    )
    const before = store.objects.size
    cluster.createTopic(100, 1, { replicas: 1, minInsync: 1 })
    await lifetime.run(60_000)
    assert.equal(store.objects.size, before)
  })

  it('let a node detect that its data directory is an outdated copy', async () => {
    const { store, cluster } = new StoredCluster()
    await new Incarnation(store, cluster.metadata, 7).run(200)
    const sameIncarnation = new Incarnation(store, cluster.metadata, 7)
    await sameIncarnation.run(200)
    assert.match(sameIncarnation.snapshots.problem ?? '', /which is an outdated copy/)
    const later = new Incarnation(store, cluster.metadata, 8)
    await later.run(200)
    assert.equal(later.snapshots.problem, null)
    const older = new StoredCluster()
    const behind = new Incarnation(store, older.cluster.metadata, 9)
    await behind.run(200)
    assert.match(behind.snapshots.problem ?? '', /which is an outdated copy/)
    assert.equal(behind.isOlder, true)
  })

  it('mark a data directory as outdated for good, even after it has applied more metadata changes', async () => {
    const { store, cluster } = new StoredCluster()
    const newer = new Incarnation(store, cluster.metadata)
    await newer.run(200)
    const older = new StoredCluster()
    for (let i = 0; i < 9; i++) older.cluster.createTopic(100 + i, 1, { replicas: 1, minInsync: 1 })
    assert.ok(older.cluster.metadata.applied > cluster.metadata.applied)
    const lifetime = new Incarnation(store, older.cluster.metadata, 50)
    await lifetime.run(200)
    assert.match(lifetime.snapshots.problem ?? '', /which is an outdated copy/)
    for (let i = 0; i < 1100; i++) older.cluster.apply({ do: 'allocateProducerIds', nodeId: 1 as NodeId, count: 1 })
    const next = new Incarnation(store, older.cluster.metadata, 51, lifetime.isOlder)
    await next.run(200)
    assert.match(next.snapshots.problem ?? '', /which is an outdated copy/)
    assert.equal((await copiesIn(store)).length, 1)
  })

  it('are uploaded from an outdated data directory if the operator accepts the loss', async () => {
    const { store, cluster } = new StoredCluster()
    const newer = new Incarnation(store, cluster.metadata, 7)
    await newer.run(200)
    // A backup of that life, before and after it has come as far by itself.
    for (const count of [0, 9]) {
      const older = new StoredCluster()
      for (let i = 0; i < count; i++) older.cluster.createTopic(100 + i, 1, { replicas: 1, minInsync: 1 })
      const snapshot = new MemoryStore()
      for (const [key, object] of store.objects) snapshot.objects.set(key, object)
      const lifetime = new Incarnation(snapshot, older.cluster.metadata, 8, false, true)
      await lifetime.run(200)
      assert.equal(lifetime.snapshots.problem, null)
      assert.equal(lifetime.snapshots.isOpen, true)
      assert.equal(lifetime.isOlder, false)
      assert.equal(older.cluster.metadata.era, 1)
      assert.equal((await copiesIn(snapshot)).at(-1)?.era, 1)
      const again = new Incarnation(snapshot, older.cluster.metadata, 9, false, true)
      await again.run(200)
      assert.equal(older.cluster.metadata.era, 1, 'the flag may stay in the command')
      const other = new Incarnation(snapshot, cluster.metadata, 8)
      await other.run(200)
      assert.match(other.snapshots.problem ?? '', /restored from its object store elsewhere/)
    }
    const named = new Incarnation(store, cluster.metadata, 7, false, true)
    await named.run(200)
    assert.match(
      named.snapshots.problem ?? '',
      /which is an outdated copy/,
      'names of that life are given: the next start takes over',
    )
  })

  it('let a node detect that its bucket was emptied, at startup or while it runs', async () => {
    const stored = new StoredCluster()
    const segment = stored.roll()
    stored.note(segment, (await stored.upload(segment, 0, 10)).range)
    const first = new Incarnation(new MemoryStore(), stored.cluster.metadata)
    await first.run(200)
    assert.match(first.snapshots.problem ?? '', /another bucket or prefix, or was emptied/)
    await stored.copy(10, 0)
    const second = new Incarnation(stored.store, stored.cluster.metadata)
    await second.run(200)
    assert.equal(second.snapshots.problem, null)
    stored.store.objects.clear()
    stored.cluster.createTopic(100, 1, { replicas: 1, minInsync: 1 })
    await second.run(20_000)
    assert.match(second.snapshots.problem ?? '', /another bucket or prefix, or was emptied/)
    const third = new Incarnation(stored.store, stored.cluster.metadata, 2)
    await third.run(200)
    assert.match(third.snapshots.problem ?? '', /another bucket or prefix, or was emptied/)
    assert.deepEqual(await copiesIn(stored.store), [])
  })

  it('are uploaded only by the controller, and other nodes use the store only after the first one', async () => {
    const { store, cluster } = new StoredCluster()
    const lifetime = new Incarnation(store, cluster.metadata)
    lifetime.isLeader = false
    // Nodes get a store one by one, and who leads may be the last.
    await lifetime.run(20_000)
    assert.deepEqual([lifetime.snapshots.isOpen, lifetime.snapshots.problem], [false, null])
    cluster.apply({ do: 'setStore', url, era: 0 })
    await lifetime.run(20_000)
    assert.equal(lifetime.snapshots.isOpen, false)
    assert.match(lifetime.snapshots.problem ?? '', /has no data of the cluster/)
    assert.equal((await copiesIn(store)).length, 0)
    const leader = new Incarnation(store, cluster.metadata, 0)
    await leader.run(200)
    await lifetime.run(20_000)
    assert.deepEqual([lifetime.snapshots.isOpen, lifetime.snapshots.problem], [true, null])
    lifetime.isLeader = true
    cluster.createTopic(100, 1, { replicas: 1, minInsync: 1 })
    await lifetime.run(11_000)
    assert.equal((await copiesIn(store)).at(-1)?.incarnation, 1)
  })
})
