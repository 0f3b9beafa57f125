import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { TieringSettings } from '../../../src/config/tiering-settings.ts'
import { viewCurrentCluster } from '../../../src/engine/health/cluster-view.ts'
import { isSeal } from '../../../src/objects/keys.ts'
import type { SimulatedVolume } from '../../testing/volume.ts'
import { giveVolumes, newVolume, restart } from '../scenarios/volumes.ts'
import { DisklessFixture } from './fixture.ts'
import { engineOf } from './testing/steps.ts'

async function onVolumes(context: TestContext, isShared: boolean, settings: Partial<TieringSettings> = {}) {
  const ground = await DisklessFixture.start(settings)
  context.after(() => ground[Symbol.dispose]())
  const { run } = ground
  await giveVolumes(run, isShared)
  await ground.createStored('stored', 1)
  const append = (value: string | Buffer) => ground.finish(ground.append('stored', 0, value))
  await append('<a>')
  const writer = ground.partition('stored')?.leader as number
  const warnings = () => run.engines.map(({ tiering }) => tiering?.warning ?? '').join('\n')
  return { ground, run, append, writer, warnings, volume: run.machine(writer).volume as SimulatedVolume }
}

test('a diskless topic with a journal volume has at most five times the median latency of a replicated topic', async context => {
  const { ground, run } = await onVolumes(context, true)
  await run.createTopic('replicated', 1, { 'min.insync.replicas': '2' })
  const medianOf = async (topic: string) => {
    const appends: Promise<number>[] = []
    for (let i = 0; i < 200; i++) {
      appends.push(ground.append(topic, 0, 'record'))
      await run.pass(10 * run.prng.float())
    }
    return (await ground.finish(Promise.all(appends))).sort((a, b) => a - b)[100] as number
  }
  const stored = await medianOf('stored')
  const replicated = await medianOf('replicated')
  context.diagnostic(`${stored.toFixed(1)} ms on a volume, ${replicated.toFixed(1)} ms replicated`)
  assert.ok(stored <= 5 * replicated)
  assert.equal(ground.count('put', '/j/'), 0)
})

test('in an object store outage, producers continue until the journal volume reaches its limit', async context => {
  const sharedBytes = 1 << 20
  const { ground, run, append, volume, writer } = await onVolumes(context, true, { sharedBytes })
  const bytesOnVolume = () => [...volume.objects.values()].reduce((sum, { bytes }) => sum + bytes.length, 0)
  const value = Buffer.alloc(100_000)
  ground.bucket.trouble = 'STORE_BUSY'
  for (let i = 0; i < 21; i++) assert.ok((await append(value)) < 100)
  const waiting = Promise.all([1, 2, 3].map(() => ground.append('stored', 0, value)))
  await run.pass(10_000)
  assert.equal(ground.partition('stored')?.highWatermark, 22)
  assert.ok(bytesOnVolume() < 2 * sharedBytes + 100_000)
  ground.bucket.heal()
  await ground.finish(waiting)
  await run.pass(3000)
  assert.ok(bytesOnVolume() < sharedBytes)
  run.kill(writer)
  await append('<b>')
  await run.pass(3000)
  const left = [...volume.objects].map(([key, { bytes }]) => isSeal({ key, size: bytes.length }))
  assert.deepEqual([left.sort(), ground.partition('stored')?.highWatermark], [[false, true], 26])
})

test('a node falls back from a failing journal volume to the object store until the volume works again', async context => {
  const { ground, run, append, volume, writer, warnings } = await onVolumes(context, false)
  volume.trouble = 'STORE_BUSY'
  assert.ok((await append('<b>')) < 3000)
  assert.match(warnings(), /the journal store \/volume cannot be used/)
  volume.heal()
  await run.pass(33_000)
  assert.ok((await append('<c>')) < 100)
  assert.equal(warnings().trim(), '')
  await restart(run, writer, volume)
  await append('<d>')
  assert.equal(await ground.valuesOf('stored'), 'abcd')
})

test('a diskless failover waits for a missing journal volume until --accept-data-loss is given', async context => {
  const { ground, run, append, volume, writer, warnings } = await onVolumes(context, false, { sharedMs: 1000 })
  const other = run.nodeIds.find(nodeId => nodeId !== writer) as number
  // A flag that has stayed in a command gives nothing up.
  run.machine(other).acceptsDataLoss = true
  await restart(run, other, run.machine(other).volume)
  await run.pass(3000)
  await append('<b>')
  const mountPoint = newVolume(run)
  await restart(run, writer, mountPoint)
  await run.pass(20_000)
  assert.deepEqual([ground.partition('stored'), mountPoint.id], [undefined, null])
  assert.equal(warnings().split(`it is on the volume ${volume.id}`).length - 1, 3)
  await restart(run, other, run.machine(other).volume)
  await append('<c>')
  assert.equal(await ground.valuesOf('stored'), 'ac')
  await run.pass(2000)
  assert.notEqual(mountPoint.id, null)
})

for (const kept of [0, 1]) {
  test(`the loss of the journal volume and all disks is reported to operators and consumers (${kept} records remain)`, async () => {
    using ground = await DisklessFixture.start(kept === 0 ? {} : { sharedMs: 1000 }, 1 << 20, { isStateless: true })
    const { run } = ground
    await giveVolumes(run, true)
    await ground.createStored('stored', 1)
    await ground.finish(ground.append('stored', 0, '<a>'))
    await run.pass(3000)
    await ground.finish(ground.append('stored', 0, '<b>'))
    const epoch = ground.partition('stored')?.leaderEpoch as number
    const { id } = run.machine(1).volume as SimulatedVolume
    for (const nodeId of run.nodeIds) run.wipe(nodeId)
    for (const nodeId of run.nodeIds) {
      run.machine(nodeId).volume = null
      run.start(nodeId)
    }
    await run.pass(15_000)
    const engine = engineOf(ground, 1)
    const { problems, affected } = await ground.finish(viewCurrentCluster(engine, () => engine.topics(), 100))
    assert.match(problems[0]?.message ?? '', new RegExp(`on the volume ${id}.*--journal-store`))
    assert.doesNotMatch(JSON.stringify([problems, affected.map(({ why }) => why)]), /catching up/)

    const logged: string[] = []
    run.scheduler.onTrace = line => void (line.includes('archive problem') && logged.push(line))
    run.machine(2).acceptsDataLoss = true
    await restart(run, 2, null)
    await ground.finish(ground.append('stored', 0, '<c>'))
    assert.equal(await ground.valuesOf('stored'), kept === 0 ? 'c' : 'ac')
    assert.match(logged.join('\n'), new RegExp(`stored-0 continues at offset ${kept}\\b`))
    // What a consumer asks that has read both records.
    assert.ok((ground.partition('stored')?.leaderEpoch as number) > epoch)
    assert.equal(ground.partition('stored')?.endOfEpoch(epoch).endOffset, kept)
  })
}
