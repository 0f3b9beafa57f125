import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { crc32c } from '../../base/crc32c.ts'
import type { TidelogError } from '../../base/errors.ts'
import { newestFeatureLevel } from '../../base/feature-levels.ts'
import { type DiskId, type NodeId, noTopicId, type Offset, type TopicId } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { isGivenUp } from '../../chain/segment.ts'
import { loadIdentity, newIdentity } from '../../cluster/identity.ts'
import { decodeMetadata, fromFile, metadataFile } from '../../cluster/snapshot.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { loadWhole } from '../../log/disk/whole-file.ts'
import { claimKey, metadataSnapshotKey, partitionObjectKey, partitionRef } from '../../objects/keys.ts'
import { clustersIn, listMetadata } from '../../objects/metadata-folder.ts'
import { newestEra } from '../../objects/store-ownership.ts'
import { clusterId, Killed, type MemoryStore, StoredCluster } from '../../objects/testing/stored-cluster.ts'
import { keptOf } from './restored-metadata.ts'
import { restoreDisk, takeOver } from './restoring.ts'

/** [0, 10) archived and known to the copy; [10, 14) and [14, 20) uploaded later; 25 were readable. */
async function lostCluster(): Promise<StoredCluster> {
  const lost = new StoredCluster()
  const first = lost.roll()
  lost.note(first, (await lost.upload(first, 0, 10)).range)
  const second = lost.record.chain.at(-1)?.id as number
  await lost.copy(25)
  await lost.upload(second, 10, 14)
  await lost.upload(second + 1, 14, 20)
  return lost
}

function ioOf(store: MemoryStore, disk = new MemoryDisk(), seed = 1) {
  const warnings: string[] = []
  return { store, disk, random: new Prng(seed), nowMs: 77, warn: (text: string) => warnings.push(text), warnings }
}

/** What waits does so for a moment only. */
const clock = {
  nowMs: () => 0,
  monotonicMs: () => 0,
  setTimer(delayMs: number, task: () => void) {
    const timer = setTimeout(task, delayMs / 100)
    return { cancel: () => clearTimeout(timer) }
  },
}

async function stateOf(disk: MemoryDisk) {
  const file = await loadWhole(disk, 'metadata', metadataFile)
  assert.ok(file)
  return decodeMetadata(fromFile(file).state)
}

describe('a restore from the object store', () => {
  it('keeps users, ACLs, quotas, tenants and configs', async () => {
    const lost = await lostCluster()
    const { metadata: before } = lost.cluster
    const keys = {
      salt: Buffer.alloc(16, 1),
      iterations: 4096,
      storedKey: Buffer.alloc(32, 2),
      serverKey: Buffer.alloc(32, 3),
    }
    const rule = { resourceType: 2, patternType: 3, resourceName: 'a', principal: 'User:alice', host: '*' }
    lost.cluster.apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
    for (const user of ['admin', 'alice'])
      before.security.putUser(user, { isSuper: user === 'admin', credentials: { 'SCRAM-SHA-256': keys } })
    before.security.putAcl({ ...rule, operation: 3, permission: 3 })
    before.security.putQuotas({ entity: new Map([['user', 'alice']]), limits: new Map([['producer_byte_rate', 5]]) })
    before.security.putTenant('acme', { partitions: 7 })
    const table = { name: 'acme.deleted', bytes: 5000, isRemoving: true }
    before.tables.put('e'.repeat(32) as TopicId, table)
    const givenUp = 'd'.repeat(32) as DiskId
    before.lostDisks.add(givenUp)
    lost.cluster.apply({
      do: 'configureBrokers',
      scope: -1,
      version: 0,
      configs: [{ name: 'log.retention.ms', value: '-1' }],
    })
    const order = { name: 'tidelog.share.order', value: 'key' }
    lost.cluster.apply({ do: 'configureGroup', groupId: 'senders', version: 0, configs: [order], groupsMax: 1 })
    await lost.copy(25)
    const io = ioOf(lost.store)
    await restoreDisk(io, clusterId, null)
    const after = await stateOf(io.disk)
    assert.deepEqual([...after.groupConfigs.of('senders').configs], [[order.name, order.value]])
    assert.deepEqual([...after.lostDisks], [givenUp])
    assert.deepEqual(
      [[...after.tables.records.values()], after.security.tenants.usageOf('acme').bytes],
      [[table], 5000],
    )
    assert.deepEqual(after.brokerConfigs, {
      version: 1,
      scopes: new Map([[-1, new Map([['log.retention.ms', '-1']])]]),
    })
    const told = ({ security: { users, acls, quotas } }: typeof after) => [[...users], [...acls.all()], [...quotas]]
    assert.deepEqual(told(after), told(before))
    assert.deepEqual([...after.security.tenants.byName.values()], [{ name: 'acme', limits: { partitions: 7 } }])
    assert.deepEqual(
      told(after).map(({ length }) => length),
      [2, 1, 1],
    )
    // Who adds a part says in `restoredMetadata` what becomes of it, and then names it here.
    assert.equal(
      Object.keys(after).join(' '),
      'nodes removedNodes lostDisks peers retiredDisks departedNodes topics byName outcomes loads condemned journals storeUrl era restoredFrom isStateless nextSegmentId nextProducerId featureLevel brokerConfigs leaseLength applied security groupConfigs registry tables',
    )
  })

  it('recovers all uploaded records, and reports how many are missing', async () => {
    const lost = await lostCluster()
    const io = ioOf(lost.store)
    const { topics, era, nodeId } = await restoreDisk(io, clusterId, null)
    assert.deepEqual(
      { era, nodeId, topics },
      { era: 1, nodeId: 1, topics: [{ name: 'topic-7', restored: 20, missing: 5 }] },
    )
    const metadata = await stateOf(io.disk)
    const identity = await loadIdentity(io.disk)
    assert.equal(identity?.clusterId, clusterId)
    assert.equal(metadata.nodes.get(1 as NodeId)?.diskId, identity?.diskId)
    const chain = metadata.partition(lost.partition)?.chain ?? []
    assert.deepEqual(
      chain.map(({ base, end, replicas, archive }) => [base, end, replicas.length, archive.length]),
      [
        [0, 10, 0, 1],
        [10, 14, 0, 1],
        [14, 20, 0, 1],
      ],
    )
  })

  it('continues with unused segment ids and a much higher leader epoch', async () => {
    const lost = await lostCluster()
    const io = ioOf(lost.store)
    await restoreDisk(io, clusterId, null)
    const metadata = await stateOf(io.disk)
    const identity = await loadIdentity(io.disk)
    assert.ok(identity)
    const { nodeId, diskId, confirmed, attempted } = identity
    const incarnation = attempted + 1
    assert.ok(incarnation > 1_000_000)
    const registered = metadata.apply(
      { do: 'registerNode', nodeId, diskId, confirmed, attempted, incarnation, featureLevel: newestFeatureLevel },
      'a1'.repeat(16) as TopicId,
    )
    assert.deepEqual(registered, { ok: true, value: 0 })
    const before = metadata.partition(lost.partition)
    const self = { nodeId, diskId, incarnation }
    const next = { writer: nodeId, writerIncarnation: incarnation, replicas: [self], ackQuorum: 1 }
    const at = { topicId: lost.topicId, partition: 0, version: before?.version ?? 0 }
    const opened = metadata.apply({ do: 'openFirst', ...at, next, nowMs: 1 }, 'a2'.repeat(16) as TopicId)
    assert.ok(opened.ok && opened.value >= metadata.restoredFrom, JSON.stringify(opened))
    const open = metadata.partition(lost.partition)?.chain.at(-1)
    assert.equal(open?.base, 20)
    assert.ok((open?.leaderEpoch ?? 0) > 1000)
  })

  // A client that comes from one of them to another would take what it has read for the same records.
  it('raises the leader epoch each time, even if earlier restores left no metadata snapshot', async () => {
    const { store, partition } = await lostCluster()
    const epochs: number[] = []
    for (const seed of [1, 2, 3]) {
      const io = ioOf(store, new MemoryDisk(), seed)
      assert.equal((await restoreDisk(io, clusterId, null)).era, seed)
      epochs.push((await stateOf(io.disk)).partition(partition)?.leaderEpoch ?? 0)
    }
    const [first = 0, second = 0, third = 0] = epochs
    assert.ok(first >= 1000 && second >= first + 1000 && third >= second + 1000, epochs.join(' '))
  })

  it('can be repeated after a kill at any request to the store', async () => {
    for (let killAt = 0; ; killAt++) {
      const { store } = await lostCluster()
      let step = 0
      store.before = () => {
        if (step++ === killAt) throw new Killed()
      }
      const first = ioOf(store)
      const outcome = await restoreDisk(first, clusterId, null).catch(error => error)
      const isWhole = !(outcome instanceof Killed)
      if (!isWhole) assert.equal(await loadIdentity(first.disk), null, `killed at ${killAt}`)
      store.before = () => {}
      const second = ioOf(store, first.disk, 2)
      if (!isWhole) {
        const { topics } = await restoreDisk(second, clusterId, null)
        assert.deepEqual(topics, [{ name: 'topic-7', restored: 20, missing: 5 }], `killed at ${killAt}`)
        continue
      }
      assert.ok(killAt > 5, 'a restore has several steps')
      return
    }
  })

  it('never gets the same era (restore counter) as a concurrent restore', async () => {
    for (let at = 0, isOver = false; !isOver; at++) {
      const { store } = await lostCluster()
      let step = 0
      let other: Promise<unknown> | null = null
      store.before = async () => {
        if (step++ !== at) return
        store.before = () => {}
        other = restoreDisk(ioOf(store, new MemoryDisk(), 2), clusterId, null).catch(error => error)
        await other
      }
      const one = await restoreDisk(ioOf(store), clusterId, null).catch(error => error)
      isOver = other === null
      const outcomes = [one, await other]
      const eras = outcomes.flatMap(outcome => (outcome instanceof Error || outcome === null ? [] : [outcome.era]))
      for (const outcome of outcomes)
        if (outcome instanceof Error) assert.equal((outcome as TidelogError).code, 'REFUSED', outcome.message)
      assert.equal(new Set(eras).size, eras.length, `two heirs of era ${eras}, met at ${at}`)
    }
  })

  it('is refused while another process restores the cluster, and succeeds afterwards', async () => {
    const { store } = await lostCluster()
    const claim = claimKey(clusterId, 1, 'ee'.repeat(16) as DiskId)
    store.before = (request, key) => {
      if (request === 'put' && key !== claim) store.objects.set(claim, Buffer.alloc(0))
    }
    const io = ioOf(store)
    await assert.rejects(restoreDisk(io, clusterId, null), /restored by another process/)
    assert.deepEqual(await io.disk.list('.'), [])
    assert.equal((await restoreDisk(ioOf(store, io.disk, 3), clusterId, null)).era, 2)
  })

  it('falls back from a corrupt metadata snapshot to the previous one, and skips a corrupt object', async () => {
    const lost = await lostCluster()
    const key = await lost.copy(30)
    ;(lost.store.objects.get(key) as Buffer)[100] = 0xff
    const upload = [...lost.store.objects.keys()].find(one => one.includes('/00000000000000000014.')) as string
    lost.store.objects.set(upload, Buffer.from('nothing of ours'))
    const io = ioOf(lost.store)
    const { topics } = await restoreDisk(io, clusterId, null)
    assert.deepEqual(topics, [{ name: 'topic-7', restored: 14, missing: 11 }])
    assert.equal(io.warnings.length, 2, io.warnings.join('\n'))
  })

  it('is refused if objects have a newer format version, and lists them in partition order', async () => {
    const lost = new StoredCluster(undefined, 1, 30)
    await lost.copy(0)
    const keys = Array.from({ length: 30 }, (_, index) => {
      const object = partitionRef({ nodeId: 1 as NodeId, incarnation: 1, number: index })
      return partitionObjectKey({ clusterId, partition: { topicId: lost.topicId, index }, base: 0 as Offset, object })
    })
    const { key } = await lost.upload(lost.record.chain[0]?.id as number, 0, 10)
    const newer = Buffer.from(lost.store.objects.get(key) as Buffer)
    lost.store.objects.delete(key)
    const footer = newer.subarray(newer.length - 64)
    footer.writeInt16BE(2, 8)
    footer.writeUInt32BE(crc32c(footer.subarray(0, 60)), 60)
    // The first to answer are not those of the first partitions.
    lost.store.before = (_, at) => sleep(at.startsWith(keys[3] as string) ? 20 : 0)
    const sentenceOf = async (partitions: readonly number[]) => {
      for (const index of partitions) lost.store.objects.set(keys[index] as string, newer)
      const error = await restoreDisk(ioOf(lost.store), clusterId, null).catch(refusal => refusal as TidelogError)
      assert.ok('code' in error && error.code === 'FORMAT')
      return error.message
    }
    const unknown = (index: number) => `${keys[index]} has version 2, which this program does not know`
    assert.equal(await sentenceOf([28, 3, 17]), [3, 17, 28].map(unknown).join('; '))
    const all = keys.map((_, index) => index)
    assert.equal(await sentenceOf(all), `${all.slice(0, 10).map(unknown).join('; ')}; likewise for 20 more partitions`)
  })

  it('includes all sealed segments of the metadata snapshot, also those uploaded after it', async () => {
    const lost = new StoredCluster()
    const segments = [lost.roll(), lost.roll(), lost.roll(), lost.roll()] as const
    // The third was quicker than those before it.
    lost.note(segments[2], (await lost.upload(segments[2], 20, 30)).range)
    await lost.copy(45)
    await lost.upload(segments[0], 0, 10)
    await lost.upload(segments[1], 10, 13)
    await lost.upload(segments[1], 13, 20)
    await lost.upload(segments[3], 30, 40)
    const io = ioOf(lost.store)
    const { topics } = await restoreDisk(io, clusterId, null)
    assert.deepEqual(topics, [{ name: 'topic-7', restored: 40, missing: 5 }])
    const chain = (await stateOf(io.disk)).partition(lost.partition)?.chain ?? []
    assert.deepEqual(
      chain.map(({ id, end, archive }) => [id, end, archive.length]),
      [
        [segments[0], 10, 1],
        [segments[1], 20, 2],
        [segments[2], 30, 1],
        [segments[3], 40, 1],
      ],
    )
  })

  it('keeps the segments after one that was not fully uploaded, and reports the lost offsets', async () => {
    const lost = new StoredCluster()
    const segments = [lost.roll(), lost.roll(), lost.roll(), lost.roll(), lost.roll()] as const
    lost.note(segments[0], (await lost.upload(segments[0], 0, 10)).range)
    lost.note(segments[2], (await lost.upload(segments[2], 20, 30)).range)
    await lost.copy(50)
    // Half of one came, and one behind it; the last did not.
    await lost.upload(segments[1], 10, 14)
    await lost.upload(segments[3], 30, 40)
    const io = ioOf(lost.store)
    const { topics } = await restoreDisk(io, clusterId, null)
    assert.deepEqual(topics, [{ name: 'topic-7', restored: 34, missing: 16 }])
    const chain = (await stateOf(io.disk)).partition(lost.partition)?.chain ?? []
    assert.deepEqual(
      chain.map(({ id, end, archive }) => [id, end, archive.map(range => [range.base, range.length > 0])]),
      [
        [segments[0], 10, [[0, true]]],
        [
          segments[1],
          20,
          [
            [10, true],
            [14, false],
          ],
        ],
        [segments[2], 30, [[20, true]]],
        [segments[3], 40, [[30, true]]],
      ],
    )
    assert.match(io.warnings.join(), /offsets 14 to 19 of partition 0 of topic topic-7 were not uploaded, and are lost/)
    const objects = chain.flatMap(({ archive }) => archive.map(range => range.object.slice(1)))
    for (const object of objects) assert.ok([...lost.store.objects.keys()].some(key => key.endsWith(`.${object}`)))
  })

  it('records a missing segment as a gap if the loss is accepted, and later restores keep the gap', async () => {
    const lost = new StoredCluster()
    const segments = [lost.roll(), lost.roll(), lost.roll()]
    for (const [i, id] of segments.entries()) lost.note(id, (await lost.upload(id, 10 * i, 10 * i + 10)).range)
    await lost.copy(30)
    await lost.store.remove([...lost.store.objects.keys()].filter(key => /\/0{18}10\./.test(key)))
    const io = { ...ioOf(lost.store), acceptDataLoss: true }
    await restoreDisk(io, clusterId, null)
    const partition = (await stateOf(io.disk)).partition(lost.partition) ?? assert.fail()
    for (const { chain } of [partition, keptOf(partition)])
      assert.deepEqual(
        chain.map(one => `${one.end} ${isGivenUp(one)} ${one.archive.length}`),
        ['10 false 1', '20 true 0', '30 false 1'],
      )
  })

  it('starts at the first uploaded offset if retention has deleted all segments of the snapshot', async () => {
    const lost = new StoredCluster()
    await lost.copy(5)
    const next = lost.cluster.metadata.nextSegmentId
    await lost.upload(next + 4, 40, 50)
    await lost.upload(next + 5, 50, 60)
    const io = ioOf(lost.store)
    const { topics } = await restoreDisk(io, clusterId, null)
    assert.deepEqual(topics, [{ name: 'topic-7', restored: 20, missing: 0 }])
    assert.equal((await stateOf(io.disk)).partition(lost.partition)?.logStartOffset, 40)
    assert.match(io.warnings.join(), /partition 0 of topic topic-7 begins at offset 40/)
  })

  it('ignores objects that were uploaded by a node which an earlier restore has replaced', async () => {
    const lost = await lostCluster()
    await restoreDisk(ioOf(lost.store), clusterId, null)
    const again = new StoredCluster(lost.store, 1_000_100)
    again.cluster.metadata.era = 1
    await again.copy(0)
    // The heir has nothing from offset 0 on; the old node had, in segments of its own.
    const { topics } = await restoreDisk(ioOf(lost.store, new MemoryDisk(), 2), clusterId, null)
    assert.deepEqual(topics, [{ name: 'topic-7', restored: 0, missing: 0, lacksUploads: true }])
  })
})

describe('a node with an old data directory that takes over the object store', () => {
  it('raises the era (restore counter) only once, even if it is killed and tries again', async () => {
    const lost = await lostCluster()
    const old = new MemoryDisk()
    const { era } = await restoreDisk(ioOf(lost.store, old), clusterId, null)
    assert.equal(era, 1)
    await restoreDisk(ioOf(lost.store, new MemoryDisk(), 2), clusterId, null)
    const identity = await loadIdentity(old)
    assert.ok(identity)
    const io = { ...ioOf(lost.store, old), clock }
    const own = { identity, metadata: await stateOf(old) }
    assert.equal(await takeOver(io, own, { leaveRestored: false, leaveNewer: true }), null)
    const taken = await takeOver(io, own, { leaveRestored: true, leaveNewer: false })
    assert.equal(taken?.era, 3)
    assert.ok((taken?.identity.attempted ?? 0) > identity.attempted + 2_000_000)
    // Killed before the metadata says so: the claim is there.
    const again = await takeOver(
      io,
      { ...own, identity: taken?.identity ?? identity },
      { leaveRestored: true, leaveNewer: false },
    )
    assert.equal(again?.era, 3)
    assert.equal((await listMetadata(lost.store, clusterId)).claims.length, 3)
  })

  it('may follow an earlier takeover by a node of its own cluster, but not by an unknown node', async () => {
    const { store } = await lostCluster()
    const first = new MemoryDisk()
    const second = new MemoryDisk()
    await restoreDisk(ioOf(store, first), clusterId, null)
    const metadata = await stateOf(first)
    const io = { ...ioOf(store, second, 3), clock }
    const identity = { ...newIdentity(io.random, 2 as NodeId), clusterId: clusterId as TopicId, isOlder: true }
    const accepts = { leaveRestored: false, leaveNewer: true }
    const peer = (await loadIdentity(first))?.diskId as DiskId
    store.objects.set(claimKey(clusterId, 2, peer), Buffer.alloc(0))
    const name = { era: 2, applied: 99, nodeId: 1 as NodeId, incarnation: 9, number: 0 }
    store.objects.set(metadataSnapshotKey(clusterId, name), Buffer.alloc(0))
    assert.equal(await takeOver(io, { identity: { ...identity, isOlder: false }, metadata }, accepts), null)
    assert.equal(await takeOver(io, { identity, metadata: null }, accepts), null, 'the claim is of an unknown disk')
    const taken = await takeOver(io, { identity, metadata }, accepts)
    assert.deepEqual([taken?.era, taken?.identity.isOlder], [3, false])
  })

  it('never gets the same era (restore counter) as a concurrent restore', async () => {
    const restores = (store: MemoryStore) => restoreDisk(ioOf(store), clusterId, null)
    const goesOn = (store: MemoryStore) => {
      const io = { ...ioOf(store, new MemoryDisk(), 3), clock }
      const identity = { ...newIdentity(io.random, 2 as NodeId), clusterId: clusterId as TopicId }
      return takeOver(io, { identity, metadata: null }, { leaveRestored: true, leaveNewer: false })
    }
    for (const [first, second] of [[restores, goesOn] as const, [goesOn, restores] as const]) {
      for (let at = 0, isOver = false; !isOver; at++) {
        const { store } = await lostCluster()
        await restoreDisk(ioOf(store, new MemoryDisk(), 2), clusterId, null)
        let step: number = 0
        let other: Promise<unknown> | null = null
        store.before = async () => {
          if (step++ !== at) return
          store.before = () => {}
          other = second(store).catch(error => error)
          await other
        }
        const outcomes = [await first(store).catch(error => error), await other]
        store.before = () => {}
        isOver = other === null
        const eras = outcomes.flatMap(outcome => (outcome instanceof Error || outcome === null ? [] : [outcome.era]))
        // Whoever has a lower one is told when it starts.
        assert.equal(Math.max(...eras), newestEra(await listMetadata(store, clusterId)), `met at ${at}`)
        assert.equal(new Set(eras).size, eras.length, `two lives of era ${eras}, met at ${at}`)
      }
    }
  })

  it('gets another era (restore counter) than other nodes that take over at the same time', async () => {
    const lost = await lostCluster()
    await restoreDisk(ioOf(lost.store), clusterId, null)
    // Every claim is there before anybody looks who else has one.
    const together = 3
    let claims = 0
    let looksNow = () => {}
    const allClaim = new Promise<void>(resolve => (looksNow = resolve))
    const put = lost.store.put.bind(lost.store)
    lost.store.put = async (...asked) => {
      const outcome = await put(...asked)
      if (++claims === together) looksNow()
      await allClaim
      return outcome
    }
    const taken = await Promise.all(
      [2, 3, 4].map(async id => {
        const io = { ...ioOf(lost.store, new MemoryDisk(), id), clock }
        const identity = { ...newIdentity(io.random, id as NodeId), clusterId: clusterId as TopicId }
        return takeOver(io, { identity, metadata: null }, { leaveRestored: true, leaveNewer: false })
      }),
    )
    const eras = taken.map(one => one?.era ?? 0)
    assert.equal(new Set(eras).size, together)
    for (const one of taken) assert.equal(one?.identity.newLife, one?.era)
    assert.ok(claims > together)
  })
})

describe('a bucket that several clusters and other programs share', () => {
  it('can be listed to find the ids of the clusters', async () => {
    const { store } = await lostCluster()
    assert.deepEqual(await clustersIn(store), [clusterId])
    store.objects.set(`${noTopicId}/m/x`, Buffer.alloc(0))
    store.objects.set('c1/other/thing', Buffer.alloc(0))
    store.objects.set('c2 someone else', Buffer.alloc(0))
    assert.deepEqual((await clustersIn(store)).toSorted(), [noTopicId, clusterId])
  })
})
