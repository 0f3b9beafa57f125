/** Real processes that start with an empty data directory in place of a node of a cluster. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { cliAt, healthy, numbers, refusalOf, site, waitMs } from '../support/three-founders.ts'
import { steadyPort } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

describe('a node with an empty data directory', () => {
  it('joins a recovered cluster that contacts it, even if all nodes in its `--peers` are empty too', async () => {
    await using at = await site()
    const fourth = await at.joiner('fourth', 1)
    const fifth = await at.joiner('fifth', 1)
    await Promise.all([fourth.ready(), fifth.ready()])
    await cliAt(fourth).text(['topic', 'config', 'safe', '--replication-factor', '5'])
    await healthy(fourth)
    await Promise.all(at.cluster.nodes.map(node => node.kill()))
    for (const { options } of at.cluster.nodes) await rm(options.dataDir, { recursive: true })
    const recovers = async () => (await cliAt(fourth).run(['cluster', 'recover', '--accept-data-loss'])).code === 0
    await eventually(waitMs, 'the recovery', recovers)

    await at.cluster.startAll()
    await healthy(at.first)
    assert.equal(await cliAt(at.first).text(['consume', 'safe']), numbers(0, 50))
  })

  it('gets the node id of the earlier node that joined from the same address', async () => {
    await using at = await site()
    const port = await steadyPort()
    for (const disk of ['old', 'new']) {
      const node = await at.joiner(disk, 1, [], port)
      await node.logs(/joined as node 4/, waitMs)
      await healthy(at.first)
      await node.kill()
    }
  })

  it('replaces a frozen node, and stays a member even if the frozen node resumes during its restart', async () => {
    await using at = await site()
    const { first, third } = at
    third.process.signal('SIGSTOP')
    const port = await steadyPort()
    const replacement = await at.joiner('replacement', 1, ['--node-id', '3'], port)
    await replacement.logs(/joined as node 3/, waitMs)
    await healthy(first)
    await replacement.stop()
    third.process.signal('SIGCONT')
    assert.match(await refusalOf(third.process), /continued without this data directory/)
    await (await at.joiner('replacement', 1, [], port)).ready()
    await healthy(first)
  })
})
