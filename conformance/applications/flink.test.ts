/** Flink's exactly-once sink commits a checkpoint's transactions afterwards, and after a restore from another process. */
import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { ApplicationCluster } from './cluster.ts'
import { feedNumbers, numbersBelow } from './feed.ts'

const outputs = ['INCREMENTING', 'POOLING'] as const

it('Flink copies each record once, also when it is killed and restored with open transactions', async t => {
  await using site = await ApplicationCluster.start('flink', ['in', ...outputs])
  const { cluster } = site
  const checkpoints = join(site.dir, 'checkpoints')
  const command = ['--add-opens=java.base/java.util=ALL-UNNAMED', 'CopyJob', cluster.address, checkpoints]
  await using feed = await feedNumbers(site)
  const copies = (count: number) =>
    Promise.all(outputs.map(topic => site.read(topic, values => new Set(values).size >= count)))
  const job = site.launch(...command)
  await site.disturb(t, outputs[0], () => copies(feed.steps + 1))

  job.tell('freeze')
  const name = await site.until('the freeze', async () => /frozen after (chk-\d+)\n/.exec(job.output)?.[1])
  const checkpoint = await site.until(name, async () => globSync(join(checkpoints, '*', name, '_metadata'))[0])
  await site.killApplication()
  await Promise.all(cluster.nodes.map(node => node.kill()))
  await cluster.startAll()
  const open = new Map<string, string[]>()
  for (const topic of outputs) {
    const committed = new Set(await site.read(topic))
    open.set(
      topic,
      (await site.readUncommitted(topic)).filter(value => !committed.has(value)),
    )
  }
  site.launch(...command, checkpoint)
  await copies(feed.steps + 1)

  await feed.stop()
  for (const values of await copies(feed.steps))
    assert.deepEqual(
      values.map(Number).sort((a, b) => a - b),
      numbersBelow(feed.steps),
    )
  for (const [topic, values] of open) {
    const all = await site.readUncommitted(topic)
    const resumed = values.filter(value => /^\d+$/.test(value) && all.indexOf(value) === all.lastIndexOf(value))
    assert.ok(resumed.length > 0, `the restore committed no open transaction of ${topic}`)
    t.diagnostic(`the restore committed ${resumed.length} records of ${topic}`)
  }
})
