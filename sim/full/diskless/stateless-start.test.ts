import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../../../src/base/ids.ts'
import { DisklessFixture } from './fixture.ts'
import { engineOf } from './testing/steps.ts'

test('a stateless cluster restarts from its object store within 15 s, although one founding node stays down', async () => {
  using ground = await DisklessFixture.start({}, 1 << 20, { isStateless: true })
  const { run } = ground
  for (const nodeId of run.nodeIds) run.wipe(nodeId)
  const untilMs = ground.nowMs + 15_000
  for (const nodeId of [1, 2]) run.start(nodeId)
  assert.ok(await run.until(() => run.engines.length === 2, untilMs - ground.nowMs))
  // The last steps before a server admits clients.
  const admitting = run.engines.map(engine => engine.catchUp().then(() => engine.whenAllVote()))
  await ground.finish(Promise.all(admitting), untilMs - ground.nowMs)
})

/** Founder 1 and nodes 4 and 5 are left. */
async function removeTwoFounders(ground: DisklessFixture): Promise<void> {
  const { run } = ground
  run.addStateless()
  run.addStateless()
  assert.ok(await run.until(() => run.engines.length === 5, 30_000))
  await ground.createStored('stored', 1)
  await ground.finish(ground.append('stored', 0, '<a>'))
  const { departures } = engineOf(ground, 1).health
  for (const nodeId of [2, 3] as NodeId[]) {
    run.machine(nodeId).mayBeRefused = true
    await ground.finish(departures.change({ nodeId, action: 'drain' }))
    assert.ok(await run.poll(() => departures.drains().some(one => one.isRemovable), 100, 30_000))
    await run.stop(nodeId)
    assert.equal((await ground.finish(departures.change({ nodeId, action: 'remove' }))).message, null)
    run.wipe(nodeId)
  }
}

for (const wiped of [
  [1, 4, 5],
  [4, 5],
]) {
  test(`a stateless cluster restarts without its removed founding nodes after nodes ${wiped} lose their disks`, async () => {
    using ground = await DisklessFixture.start({}, 1 << 20, { isStateless: true })
    const { run } = ground
    await removeTwoFounders(ground)
    for (const nodeId of [1, 4, 5]) run.kill(nodeId)
    for (const nodeId of wiped) run.wipe(nodeId)
    for (const nodeId of [1, 4, 5]) run.start(nodeId)
    await ground.finish(ground.append('stored', 0, '<b>'), 30_000)
    assert.equal(await ground.valuesOf('stored'), 'ab')
  })
}

test('removed founding nodes that start again do not form a second cluster', async () => {
  using ground = await DisklessFixture.start({}, 1 << 20, { isStateless: true })
  const { run } = ground
  await removeTwoFounders(ground)
  const { statelessEra } = engineOf(ground, 1).identity
  run.part([2, 3])
  for (const nodeId of [2, 3]) run.start(nodeId)
  await run.pass(25_000)
  assert.equal(run.engines.length, 3)
  run.heal()
  assert.ok(await run.until(() => run.engines.length === 5, 30_000))
  assert.deepEqual(new Set(run.engines.map(({ identity }) => identity.statelessEra)), new Set([statelessEra]))
})

test('a stateless node without a controller does not advise `cluster recover`', async () => {
  using ground = await DisklessFixture.start({}, 1 << 20, { isStateless: true })
  for (const nodeId of [2, 3]) ground.run.kill(nodeId)
  await ground.run.pass(12_000)
  const advice = engineOf(ground, 1).recovery.watch.advice ?? ''
  assert.match(advice, /nodes 2 and 3 cannot be reached.* restarts from the object store/)
  assert.doesNotMatch(advice, /recover/)
})
