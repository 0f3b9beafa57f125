/** Corrupt replicas on real engines, in virtual time. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { giveUpApi } from '../../broker/internal/messages.ts'
import { type TimedCluster, timedCluster } from '../../broker/testing/timed-cluster.ts'
import { isUploaded } from '../../chain/segment.ts'
import type { FileSystem } from '../../io/testing/file-system.ts'
import { folderOfPartition, segmentPath } from '../../log/disk/paths.ts'
import { apis } from '../../wire/api-keys.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { buildMarker } from '../../wire/control-batch.ts'
import { viewCurrentCluster } from '../health/cluster-view.ts'
import { MemoryStore } from '../tiering/testing/tiering.ts'

const scrubbing = { 'tidelog.scrub.interval.ms': '200' }
const quiet = { 'tidelog.scrub.bytes.per.second': '0' }
const valueBytes = 5000
const batchBytes = buildBatch([{ key: 'k0', value: 'v'.repeat(valueBytes) }]).length

type Damage = (files: FileSystem, path: string) => void

/** Of the batch with that number in the segment file. */
const flipIn =
  (batch: number, at = 200): Damage =>
  (files, path) =>
    files.flip(`${path}.log`, batch * batchBytes + at, 0x10)

const damages: Record<string, Damage> = {
  'a flipped bit in a record': flipIn(2),
  'a flipped bit in the length of a batch': flipIn(2, 9),
  'a truncated segment file': (files, path) => files.poke(`${path}.log`, files.peek(`${path}.log`).subarray(0, 7000)),
  'a missing segment file': (files, path) => files.remove(`${path}.log`),
  'a flipped bit in the index': (files, path) => files.flip(`${path}.seal`, 20, 1),
  'a truncated seal file': (files, path) => files.poke(`${path}.seal`, files.peek(`${path}.seal`).subarray(0, 50)),
  'a missing seal file': (files, path) => files.remove(`${path}.seal`),
}

async function start(set: Record<string, string>, replicas = [1, 2, 3], store?: MemoryStore) {
  const world = await timedCluster(3, { set, ...(store && { store }) })
  await world.create(replicas, { 'retention.ms': '-1', ...(store && { 'remote.storage.enable': 'true' }) })
  const written: string[] = []
  const pathOf = (segment: number, name = 't') =>
    segmentPath(folderOfPartition(world.partition(world.leader(name), name).topicId, 0), world.chain(name)[segment]!)
  const filesOf = (id: number) => world.cluster.node(id).disk.files
  return Object.assign(world, {
    written,
    pathOf,
    filesOf,
    /** Five more batches, a second apart, in the files of all replicas; `seals`: as a sealed segment. */
    async fill(seals = true) {
      for (let i = 0; i < 5; i++) {
        const key = `k${i}`
        const value = `${written.length % 10}`.repeat(valueBytes)
        await world.write(buildBatch([{ key, value }], { baseTimestamp: 1000 * written.length }))
        written.push(`${key}=${value}`)
      }
      if (!seals) return
      await world.seal()
      await settled(world)
    },
    /** Restarts the nodes one by one, so that nothing is read from memory, with `damage` done to each while it is down. */
    async damageAtRest(damage: Record<number, Damage>, path = pathOf(0)) {
      for (const [id, harm] of Object.entries(damage)) {
        harm((await world.cluster.stop(+id)).files, path)
        await world.cluster.restart(+id)
        await world.until('it has a leader', () => world.leader() > 0)
      }
    },
    async lead(id: number, name = 't') {
      const { engine } = world.cluster.node(id)
      await world.until(`node ${id} leads`, async () => {
        const topic = engine.topicByName(name)
        if (topic !== undefined) await engine.electLeaders(topic.id, [{ partition: 0, leader: engine.nodeId }])
        return world.leader(name) === id
      })
    },
    told: (what: string) => world.events.filter(({ event }) => event === `replica ${what}`).map(({ at }) => at),
  })
}

/** Until all replicas of all sealed segments are complete, and have their seal files. */
async function settled(world: TimedCluster, name = 't'): Promise<void> {
  await world.until('all replicas are complete', () =>
    world.chain(name).every(({ id, end, complete, replicas }) => {
      const isFlushed = (nodeId: number) =>
        world.partition(nodeId, name).log.replicas.some(replica => replica.id === id && replica.isFlushed)
      return end === null || (complete?.length === replicas.length && complete.every(isFlushed))
    }),
  )
}

type World = Awaited<ReturnType<typeof start>>

async function assertRepaired(world: World, ids: readonly number[], path: string, bytes: Buffer): Promise<void> {
  await world.until('it is repaired', () => ids.every(id => world.told('repaired').includes(id)))
  await settled(world)
  assert.deepEqual(world.told('corrupt').toSorted(), ids)
  for (const id of ids) {
    assert.ok(world.filesOf(id).peek(`${path}.log`).equals(bytes))
    assert.ok(world.filesOf(id).exists(`${path}.seal`))
    assert.equal(world.cluster.node(id).engine.figures().integrity.corrupt, 0)
    assert.deepEqual(world.cluster.node(id).disk.violations, [])
  }
}

describe('one corrupt replica among three of a sealed segment', () => {
  test('on the leader is bypassed by reads and repaired, for every kind of damage', async () => {
    await using world = await start(quiet)
    const kinds = Object.values(damages)
    for (const _ of kinds) await world.fill()
    const paths = kinds.map((_, i) => world.pathOf(i))
    const before = paths.map(path => Buffer.from(world.filesOf(1).peek(`${path}.log`)))
    await world.damageAtRest({ 1: files => kinds.forEach((harm, i) => void harm(files, paths[i]!)) })
    await world.lead(1)
    assert.deepEqual(await world.read(1), world.written)
    // The journal still has the newest segment, so the start writes its missing seal file anew.
    await world.until('all are repaired', () => world.told('repaired').length === kinds.length - 1)
    await settled(world)
    assert.deepEqual(world.told('corrupt'), Array(kinds.length - 1).fill(1))
    assert.equal(world.cluster.node(1).disk.remarks.get('a rename replaces an open file'), undefined)
    for (const [i, path] of paths.entries()) assert.ok(world.filesOf(1).peek(`${path}.log`).equals(before[i]!))
    world.cluster.silent.add(2).add(3)
    assert.deepEqual(await world.read(1), world.written)
    world.cluster.silent.clear()
  })

  test('on a follower is found by the background check, which reads at the configured rate', async () => {
    await using world = await start({ ...scrubbing, 'tidelog.scrub.bytes.per.second': '100000' })
    for (const _ of Object.values(damages)) await world.fill()
    const scrubbed = () => world.cluster.node(2).engine.figures().integrity
    const sinceMs = world.time.monotonicMs()
    const { scrubbedBytes, scrubPasses } = scrubbed()
    await world.until('a whole pass', () => scrubbed().scrubPasses >= scrubPasses + 2)
    assert.ok(scrubbed().scrubbedBytes - scrubbedBytes <= (world.time.monotonicMs() - sinceMs) * 100)
    assert.deepEqual(world.told('corrupt'), [])
    for (const [i, harm] of Object.values(damages).entries()) harm(world.filesOf(3), world.pathOf(i))
    await world.until('all are repaired', () => world.told('repaired').length === Object.keys(damages).length)
    await settled(world)
    for (const i of Object.values(damages).keys()) {
      const [own, other] = [3, 2].map(id => world.filesOf(id).peek(`${world.pathOf(i)}.log`))
      assert.ok(own!.equals(other!) && world.filesOf(3).exists(`${world.pathOf(i)}.seal`))
    }
  })

  test('does not count as in sync until it is repaired, also after a restart', async () => {
    await using world = await start(scrubbing)
    await world.fill()
    const path = world.pathOf(0)
    const bytes = Buffer.from(world.filesOf(3).peek(`${world.pathOf(0)}.log`))
    world.cluster.refusesCalls = true
    flipIn(1)(world.filesOf(3), path)
    await world.until('it does not count', () => world.chain()[0]?.complete?.length === 2)
    assert.equal(world.cluster.node(3).engine.figures().integrity.corrupt, 1)
    // The node may report until it has stopped.
    await world.damageAtRest({ 3: () => void world.events.splice(0) })
    for (let i = 0; i < 100; i++, await world.wait(20)) assert.deepEqual(world.chain()[0]?.complete?.toSorted(), [1, 2])
    assert.deepEqual(world.told('not repaired'), [3])
    await world.until('it is out of the ISR', () => `${world.partition(1).inSyncReplicas.toSorted()}` === '1,2', 6000)
    world.cluster.refusesCalls = false
    await assertRepaired(world, [3], path, bytes)
  })

  test('gives no wrong result to a lookup by time', async () => {
    await using world = await start(quiet)
    for (let i = 0; i < 2; i++) await world.fill()
    // The length of one batch, and the sign of another's highest timestamp.
    const first = world.pathOf(0)
    const second = world.pathOf(1)
    await world.damageAtRest({
      1: files => {
        flipIn(2, 9)(files, first)
        files.flip(`${second}.log`, 2 * batchBytes + 35, 0x80)
      },
    })
    await world.lead(1)
    for (const offset of [2, 7]) assert.equal((await world.partition(1).findByTime(1000 * offset))?.offset, offset)
    await world.until('both are repaired', () => world.told('repaired').length === 2)
  })

  test('is repaired if its index file (.seal) is missing at startup, and keeps its batches', async () => {
    await using world = await start(quiet, [1, 2])
    await world.fill()
    const path = world.pathOf(0)
    const bytes = Buffer.from(world.filesOf(1).peek(`${world.pathOf(0)}.log`))
    const hasTable = () =>
      world
        .filesOf(2)
        .list('.')
        .some(name => name.startsWith('checkpoint'))
    while (!hasTable()) await world.append('filler', 'f'.repeat(1_000_000))
    flipIn(1)(world.filesOf(1), path)
    await world.damageAtRest({ 2: damages['a missing seal file']!, 1: () => {} })
    await world.partition(1).read({ from: 1 as Offset, bytesMax: 1, minOne: true })
    await assertRepaired(world, [1, 2], path, bytes)
  })

  test('is not reported if its file is merely incomplete because the node was killed while copying it', async () => {
    await using world = await start(quiet)
    await world.lead(1)
    await world.fill(false)
    await world.seal()
    world.cluster.drops = (to, { type }) => to === 3 && (type === 'chain' || type === 'acks')
    await world.fill(false)
    await world.seal()
    const path = world.pathOf(1)
    await world.until('node 1 has written the file', () => world.filesOf(1).exists(`${path}.seal`))
    assert.deepEqual([world.chain()[1]?.replicas.length, world.chain()[1]?.complete?.includes(3 as never)], [3, false])
    const bytes = Buffer.from(world.filesOf(1).peek(`${path}.log`))
    await world.damageAtRest({ 3: files => files.poke(`${path}.log`, bytes.subarray(0, batchBytes)) }, path)
    world.cluster.drops = () => false
    await world.until('node 3 has the file', () => world.filesOf(3).exists(`${path}.seal`))
    assert.deepEqual(world.told('corrupt'), [])
    assert.ok(world.filesOf(3).peek(`${path}.log`).equals(bytes))
  })

  test('is repaired below the log start too', async () => {
    await using world = await start(scrubbing)
    await world.fill()
    const path = world.pathOf(0)
    const bytes = Buffer.from(world.filesOf(1).peek(`${world.pathOf(0)}.log`))
    await world.partition(1).deleteRecords(3 as Offset)
    flipIn(1)(world.filesOf(2), path)
    await assertRepaired(world, [2], path, bytes)
  })
})

describe('a corrupt open segment', () => {
  const inFiles = (world: World) =>
    world.until('the files have it', () =>
      [1, 2, 3].every(id => world.partition(id).log.replicas.at(-1)?.progress.flushedEnd === world.written.length),
    )

  test('is rolled and repaired, on the leader and on a follower', async () => {
    await using world = await start(scrubbing)
    for (const id of [1, 2]) {
      for (let i = 0; i < 3; i++) await world.fill(false)
      await inFiles(world)
      const path = world.pathOf(id - 1)
      const bytes = Buffer.from(world.filesOf(3).peek(`${path}.log`))
      world.events.length = 0
      damages[id === 1 ? 'a flipped bit in a record' : 'a missing segment file']!(world.filesOf(id), path)
      await assertRepaired(world, [id], path, bytes)
    }
    assert.deepEqual(await world.read(), world.written)
  })

  test('does not stop its node if the file is missing when the segment is sealed', async () => {
    await using world = await start(scrubbing)
    for (let i = 0; i < 3; i++) await world.append('large', 'v'.repeat(100_000))
    await world.until('the file has it', () => world.partition(2).log.replicas[0]?.progress.flushedEnd === 3)
    const path = world.pathOf(0)
    const bytes = Buffer.from(world.filesOf(2).peek(`${world.pathOf(0)}.log`))
    world.filesOf(2).remove(`${path}.log`)
    await world.partition(2).log.logManager.descriptors.forget(`${path}.log`)
    await assertRepaired(world, [2], path, bytes)
  })

  test('that is truncated at startup keeps its intact batches, which help to repair other replicas', async () => {
    await using world = await start(quiet, [1, 2, 3])
    for (let i = 0; i < 3; i++) await world.fill(false)
    await inFiles(world)
    const path = world.pathOf(0)
    const bytes = Buffer.from(world.filesOf(1).peek(`${world.pathOf(0)}.log`))
    const { files } = await world.cluster.stop(3)
    await world.until('it is sealed', () => world.chain()[0]?.end === 15)
    await world.damageAtRest({ 1: flipIn(2), 2: flipIn(2) })
    files.poke(`${path}.log`, bytes.subarray(0, 4 * batchBytes))
    await world.cluster.restart(3)
    await assertRepaired(world, [1, 2, 3], path, bytes)
  })
})

describe('several corrupt replicas', () => {
  test('repair each other if they are corrupt in different places', async () => {
    await using world = await start(quiet)
    await world.fill()
    const path = world.pathOf(0)
    const bytes = Buffer.from(world.filesOf(1).peek(`${world.pathOf(0)}.log`))
    const both =
      (...some: Damage[]): Damage =>
      (files, at) =>
        some.forEach(harm => void harm(files, at))
    world.cluster.refusesCalls = true
    await world.damageAtRest({
      1: both(flipIn(0), flipIn(3)),
      2: both(flipIn(0), flipIn(4), damages['a missing seal file']!),
      3: damages['a truncated segment file']!,
    })
    world.cluster.refusesCalls = false
    for (const id of [1, 2, 3]) assert.deepEqual(await world.read(id), world.written)
    await assertRepaired(world, [1, 2, 3], path, bytes)
  })

  test('keep their other batches if the same batch is corrupt in all of them', async () => {
    await using world = await start(scrubbing, [1, 2])
    await world.fill()
    await world.damageAtRest({ 1: flipIn(2), 2: flipIn(2) })
    world.events.length = 0
    flipIn(2, 300)(world.filesOf(1), world.pathOf(0))
    await world.until('both give up', () => [1, 2].every(id => world.told('not repaired').includes(id)))
    assert.deepEqual(await world.read(), [...world.written.slice(0, 2), 'CORRUPT_MESSAGE'])
    assert.equal(world.chain()[0]?.complete?.length, 1)
    for (const id of [1, 2]) {
      const read = await world
        .partition(id)
        .read({ from: 3 as Offset, bytesMax: 1 << 20, minOne: true, isOfReplica: true })
      assert.equal(read.records.length, 2 * batchBytes)
    }
  })

  test('rebuild the list of aborted transactions if all of them have lost their index file (.seal)', async () => {
    await using world = await start(scrubbing)
    const producer = { producerId: 7, producerEpoch: 0 }
    await world.write(buildBatch([{ value: 'x' }], { ...producer, baseSequence: 0, transactional: true }))
    await world.seal()
    await world.write(buildMarker({ isCommit: false, coordinatorEpoch: 0 }, producer, 0))
    await world.seal()
    await settled(world)
    world.cluster.refusesCalls = true
    for (const id of [1, 2, 3]) world.filesOf(id).remove(`${world.pathOf(1)}.seal`)
    await world.until('all are repaired', () => world.told('repaired').length === 3)
    const { aborted } = (await world.partition(2).transactionsIn(1 as Offset))!
    assert.deepEqual(aborted, [{ producerId: 7, firstOffset: 0, lastOffset: 1 }])
  })
})

describe('cluster health with corrupt replicas', () => {
  const healthAt = (world: World, id: number) => {
    const { engine } = world.cluster.node(id)
    return viewCurrentCluster(engine, () => engine.topics(), 10)
  }
  const allSay = (world: World, status: string, text: RegExp) =>
    world.until(`all say ${status}`, async () => {
      const views = await Promise.all(world.cluster.running.map(id => healthAt(world, id)))
      return views.every(view => view.status === status && text.test(view.problems.map(one => one.message).join('\n')))
    })
  const giveUp = async (world: World, topic: string | null, partition: number) => {
    const { ranges, errorMessage } = await world.cluster
      .node(1)
      .ask(giveUpApi, 0, { topic, partition, acceptsLoss: true })
    assert.equal(errorMessage, null)
    return ranges.map(({ start, end, isCorrupt, isGivenUp }) => [start, end, isCorrupt, isGivenUp])
  }

  for (const [name, replicas, harm, offset] of [
    ['the same batch of three replicas', [1, 2, 3], flipIn(2), 7],
    ['the only replica', [2], flipIn(2), 7],
    ['a file that all replicas have lost', [2, 3], damages['a missing segment file']!, 5],
  ] as const) {
    test(`is failing after damage to ${name}, until an operator accepts the loss`, async () => {
      await using world = await start(scrubbing, [...replicas])
      for (let i = 0; i < 2; i++) await world.fill()
      await world.damageAtRest(Object.fromEntries(replicas.map(id => [id, harm])), world.pathOf(1))
      const only = `^1 segment [^\\n]*t-0 offset ${offset} and perhaps more up to 9[^\\n]*give-up --topic t --partition 0$`
      await allSay(world, 'failing', new RegExp(only))
      assert.equal((await healthAt(world, 1)).affected[0]?.why, `offset ${offset} is corrupt in every replica`)
      assert.deepEqual(await world.read(), [...world.written.slice(0, offset), 'CORRUPT_MESSAGE'])
      assert.deepEqual(await giveUp(world, null, -1), [[5, 10, true, false]])
      assert.deepEqual(await giveUp(world, 't', 0), [[5, 10, true, true]])
      await allSay(world, 'healthy', /^$/)
      await world.fill()
      assert.deepEqual(await world.read(), world.written.toSpliced(5, 5))
      await world.damageAtRest(Object.fromEntries(replicas.map(id => [id, () => {}])))
      await world.fill()
      assert.deepEqual(await world.read(), world.written.toSpliced(5, 5))
    })
  }

  test('is healthy again once the only replica has rebuilt its index files from its records', async () => {
    await using world = await start(scrubbing, [2])
    const kinds = Object.entries(damages).flatMap(([name, harm]) => (/seal file|index/.test(name) ? [harm] : []))
    for (let i = 0; i <= kinds.length; i++) await world.fill()
    const paths = kinds.map((_, i) => world.pathOf(i))
    await world.damageAtRest({ 2: files => kinds.map((harm, i) => harm(files, paths[i]!)) })
    assert.deepEqual(await world.read(), world.written)
    // The missing one is written again at the start, because the journal still has its segment.
    await world.until('they are repaired', () => world.told('repaired').length === 2)
    assert.ok(paths.every(path => world.filesOf(2).exists(`${path}.seal`)))
    await allSay(world, 'healthy', /^$/)
    await world.damageAtRest({ 2: () => {} })
    assert.deepEqual(await world.read(), world.written)
    await world.wait(1000)
    assert.equal(world.told('corrupt').length, 2)
  })

  test('is failing for a corrupt unreplicated open segment, until a restart and `give-up`', async () => {
    await using world = await start(scrubbing, [2])
    for (let i = 0; i < 3; i++) await world.fill(false)
    await world.until('the file has it', () => (world.partition(2).log.replicas[0]?.progress.flushedEnd ?? 0) > 2)
    flipIn(2)(world.filesOf(2), world.pathOf(0))
    await allSay(world, 'failing', /t-0 offset 2 and perhaps later ones.*restart node 2/)
    assert.deepEqual(await giveUp(world, 't', 0), [[0, -1, true, false]])
    await world.damageAtRest({ 2: () => {} })
    await allSay(world, 'failing', /t-0 offset 2 and perhaps more up to 14/)
    assert.deepEqual(await giveUp(world, 't', 0), [[0, 15, true, true]])
    await allSay(world, 'healthy', /^$/)
    await world.fill()
    assert.deepEqual(await world.read(), world.written.slice(15))
  })

  test('recovers after `give-up` of a __consumer_offsets segment, and the group gets an older offset', async () => {
    await using world = await start({ ...scrubbing, 'offsets.topic.num.partitions': '1' })
    const name = '__consumer_offsets'
    await world.cluster.node(1).ask(apis.findCoordinator, 1, { key: 'g', keyType: 0 })
    await world.until('it has a coordinator', () => world.leader(name) > 0)
    const coordinator = () => world.cluster.node(world.leader(name) || 1)
    for (const committedOffset of [100, 200]) {
      const topics = [{ name: 't', partitions: [{ partitionIndex: 0, committedOffset, committedMetadata: '' }] }]
      const body = { groupId: 'g', generationIdOrMemberEpoch: -1, memberId: '', topics }
      const commit = () => coordinator().ask(apis.offsetCommit, 5, body)
      await world.until('it is committed', async () => (await commit()).topics[0]?.partitions[0]?.errorCode === 0)
      await world.partition(world.leader(name), name).seal()
    }
    await settled(world, name)
    const harm = flipIn(0, 70)
    // Otherwise the first node may repair its replica from one that is not damaged yet.
    world.cluster.refusesCalls = true
    await world.damageAtRest({ 1: harm, 2: harm, 3: harm }, world.pathOf(1, name))
    world.cluster.refusesCalls = false
    await allSay(world, 'failing', /__consumer_offsets-0 offset 1\)/)
    assert.deepEqual(await giveUp(world, name, 0), [[1, 2, true, true]])
    await allSay(world, 'healthy', /^$/)
    const asked = { groupId: 'g', topics: [{ name: 't', partitionIndexes: [0] }] }
    const fetch = () => coordinator().ask(apis.offsetFetch, 5, asked)
    await world.until('it has loaded', async () => (await fetch()).topics[0]?.partitions[0]?.committedOffset === 100)
  })

  test('is only degraded if the corrupt batch is below the log start', async () => {
    await using world = await start(scrubbing, [2])
    await world.fill()
    await world.partition(2).deleteRecords(3 as Offset)
    flipIn(1)(world.filesOf(2), world.pathOf(0))
    await allSay(world, 'degraded', /a corrupt replica that is not repaired yet \(t-0 at offset 0 on node 2\)/)
    await world.wait(1000)
    assert.deepEqual(await giveUp(world, 't', 0), [])
  })

  test('is degraded while a node does not respond to the check for corrupt replicas', async () => {
    await using world = await start(quiet)
    await allSay(world, 'healthy', /^$/)
    world.cluster.refusesCalls = true
    await allSay(world, 'degraded', /did not respond to the check/)
  })
})

test('a group coordinator with a corrupt replica waits for an intact one, and returns the newest offset', async () => {
  await using world = await start({ ...quiet, 'offsets.topic.num.partitions': '1' })
  const name = '__consumer_offsets'
  await world.cluster.node(1).ask(apis.findCoordinator, 1, { key: 'g', keyType: 0 })
  await world.until('it has a coordinator', () => world.leader(name) > 0)
  const id = world.leader(name)
  for (const committedOffset of [100, 200]) {
    const topics = [{ name: 't', partitions: [{ partitionIndex: 0, committedOffset, committedMetadata: '' }] }]
    await world.until('it is committed', async () => {
      const body = { groupId: 'g', generationIdOrMemberEpoch: -1, memberId: '', topics }
      const response = await world.cluster.node(id).ask(apis.offsetCommit, 5, body)
      return response.topics[0]?.partitions[0]?.errorCode === 0
    })
  }
  await world.partition(id, name).seal()
  await settled(world, name)
  world.cluster.refusesCalls = true
  const lastByte: Damage = (files, path) => files.flip(`${path}.log`, files.peek(`${path}.log`).length - 1, 1)
  await world.damageAtRest({ [id]: lastByte }, world.pathOf(0, name))
  await world.lead(id, name)
  const fetch = async () => {
    const topics = [{ name: 't', partitionIndexes: [0] }]
    const response = await world.cluster.node(id).ask(apis.offsetFetch, 5, { groupId: 'g', topics })
    return response.errorCode === 0 ? response.topics[0]?.partitions[0]?.committedOffset : null
  }
  assert.equal(await fetch(), null)
  world.cluster.refusesCalls = false
  await world.until('the coordinator has loaded', async () => (await fetch()) !== null)
  assert.equal(await fetch(), 200)
})

test('the only replica, if corrupt, is bypassed by reads and repaired from the object store', async () => {
  await using world = await start(quiet, [2], new MemoryStore())
  await world.fill()
  const path = world.pathOf(0)
  const bytes = Buffer.from(world.filesOf(2).peek(`${world.pathOf(0)}.log`))
  await world.until('it is uploaded', () => isUploaded(world.chain()[0]!))
  await world.damageAtRest({ 2: flipIn(2) })
  assert.deepEqual(await world.read(), world.written)
  await assertRepaired(world, [2], path, bytes)
})

test('compaction resumes when the replica that it could not read is repaired', async () => {
  await using world = await start({ ...quiet, 'log.cleaner.backoff.ms': '100' })
  for (let i = 0; i < 3; i++) await world.fill()
  flipIn(2)(world.filesOf(1), world.pathOf(0))
  const { engine } = world.cluster.node(1)
  const { id, version } = engine.topicByName('t')!
  await engine.configureTopic(id, version, new Map([['cleanup.policy', 'compact']]))
  await world.until('it is compacted', () => world.chain()[0]?.sealReason === 'compaction', 10_000)
  assert.deepEqual([world.told('repaired'), await world.read()], [[1], world.written.slice(5)])
})
