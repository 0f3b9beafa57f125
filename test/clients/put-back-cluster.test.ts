/** A cluster of real processes that is put back from the backups of its nodes. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { Cli } from '../support/cli.ts'
import { Machines } from '../support/machines.ts'
import { clientOf, leaderEpochOf, quick, readAs, send } from '../support/stored.ts'
import { tempDir } from '../support/temp-dir.ts'

/** Far more than its leader changes here, and what a new life raises the epoch by at least. */
const lifeEpochs = 1000

it('a cluster restored from backups raises its leader epochs once, and not again when its last node starts', async () => {
  await using dir = await tempDir()
  await using cluster = await Machines.start({ dir: dir.path, canBeCut: false, set: quick })
  const [first, second, third] = cluster.nodes
  assert.ok(first && second && third)
  const admin = clientOf(first).admin()
  await admin.connect()
  await admin.createTopics({ topics: [{ topic: 'clicks', replicationFactor: 3 }] })
  await admin.disconnect()
  await send(first, 'clicks', ['before'])
  await cluster.whole()
  const before = await leaderEpochOf(first, 'clicks')
  const backups = (nodeId: number) => join(dir.path, `backups-${nodeId}`)
  for (const { nodeId, port } of cluster.nodes)
    await new Cli(`127.0.0.1:${port}`).text(['backup', backups(nodeId), '--one-node'])
  for (const node of cluster.nodes) await node.kill()
  for (const { nodeId, options } of cluster.nodes) {
    await rm(options.dataDir, { recursive: true })
    await new Cli('127.0.0.1:1').text(['restore', backups(nodeId), '--data-dir', options.dataDir, '--all-nodes'])
  }

  await Promise.all([first.start(), second.start()])
  await send(first, 'clicks', ['after'])
  const begun = await leaderEpochOf(first, 'clicks')
  assert.ok(begun >= before + lifeEpochs, `${begun} after ${before}`)
  await third.start()
  await cluster.whole()
  const now = await leaderEpochOf(third, 'clicks')
  assert.ok(now < begun + lifeEpochs, `${now} after ${begun}`)
  assert.deepEqual(await readAs(third, 'new', 'clicks', 2), ['0:after', '0:before'])
})
