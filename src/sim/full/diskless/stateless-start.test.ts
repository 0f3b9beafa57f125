import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Ground } from './ground.ts'

test('a cluster that restarts from its store admits clients within 15 s, though one founder stays away', async () => {
  using ground = await Ground.start({}, 1 << 20, { isStateless: true })
  const { run } = ground
  for (const nodeId of run.nodeIds) run.wipe(nodeId)
  const untilMs = ground.nowMs + 15_000
  for (const nodeId of [1, 2]) run.start(nodeId)
  assert.ok(await run.until(() => run.engines.length === 2, untilMs - ground.nowMs))
  // The last steps before a server admits clients.
  const admitting = run.engines.map(engine => engine.catchUp().then(() => engine.whenAllVote()))
  await ground.finish(Promise.all(admitting), untilMs - ground.nowMs)
})
