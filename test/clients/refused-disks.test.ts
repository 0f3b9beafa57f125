/** Real processes whose data directories are outdated. Each test does what the messages advise. */
import assert from 'node:assert/strict'
import { cp, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import type { Machine } from '../support/machines.ts'
import { cliAt, healthy, numbers, refusalOf, rejoin, site, waitMs } from '../support/three-founders.ts'
import { eventually } from '../support/waiting.ts'

/** A topic whose only replica is on that node, with sealed segments and an open one. */
async function createSole(node: Machine, topic: string): Promise<void> {
  await using client = await KafkaClient.connect(node.port)
  await client.createTopic(topic, 1, { 'tidelog.segment.records': 20 }, [node.nodeId])
  await append(node, topic, 0, 50)
}

async function append(node: Machine, topic: string, from: number, to: number): Promise<void> {
  await using client = await KafkaClient.connect(node.port)
  for (let n = from; n < to; n++) {
    const batch = buildBatch([{ value: String(n) }])
    await eventually(waitMs, 'a leader', async () => (await client.produce(topic, 0, batch)).error === 'NONE')
  }
}

/** The node runs once on an empty directory. Returns where its own one is meanwhile. */
async function startWithoutDisk(node: Machine): Promise<string> {
  await node.process.stop()
  await rename(node.options.dataDir, `${node.options.dataDir}-disk`)
  await node.start()
  return `${node.options.dataDir}-disk`
}

/** Mounts the disk, and does what the refusal says. Returns where the other directory is. */
async function returnTo(node: Machine, disk: string): Promise<string> {
  const { dataDir } = node.options
  await node.process.stop()
  await rename(dataDir, `${dataDir}-hidden`)
  await rename(disk, dataDir)
  assert.match(await refusalOf(node.spawn()), /Do not delete the directory.*tidelog rejoin/)
  for (const _ of ['once', 'again']) assert.match((await rejoin(dataDir)).stderr, /joins as a new disk/)
  await node.start()
  return `${dataDir}-hidden`
}

describe('a node that was started once without its disk mounted', () => {
  it('recovers unreplicated records both from its real disk and from the directory that it used meanwhile', async () => {
    await using at = await site()
    const { first, third } = at
    await createSole(third, 'sole')
    const disk = await startWithoutDisk(third)
    const { stderr } = await cliAt(first).run(['cluster', 'health'])
    assert.match(stderr, /no replica is left.*if an earlier data directory.*start its node with it/)
    await createSole(third, 'meanwhile')

    const hidden = await returnTo(third, disk)
    await third.process.logs(/took back from this data directory: .*offsets 0 to 19 of sole-0/)
    assert.equal(await cliAt(first).text(['consume', 'sole']), numbers(0, 50))

    assert.equal((await rejoin(hidden)).code, 78, 'no start with it was refused')
    assert.match(await refusalOf(await at.joiner('node-3-hidden', 1)), /tidelog rejoin/)
    assert.match((await rejoin(hidden, '--node-id', '9')).stderr, /--node-id 9 and --join/)
    await (await at.joiner('node-3-hidden', 1, ['--node-id', '9'])).ready()
    await healthy(first)
    await cliAt(first).text(['cluster', 'drain', '9', '--wait'])
    await cliAt(first).text(['cluster', 'remove', '9'])
    await cliAt(first).text(['produce', 'meanwhile'], numbers(50, 51))
    assert.equal(await cliAt(first).text(['consume', 'meanwhile']), numbers(0, 51))
  })

  it('restores records that were declared lost once its disk is back, and saves those at reused offsets to a file', async () => {
    await using at = await site()
    const { first, third } = at
    await createSole(third, 'sole')
    const disk = await startWithoutDisk(third)
    await cliAt(first).text(['cluster', 'recover', '--topic', 'sole', '--accept-data-loss'])
    await healthy(first)
    await cliAt(first).text(['topic', 'config', 'sole', '--replication-factor', '3'])
    await cliAt(first).text(['produce', 'sole'], numbers(100, 103))
    await healthy(first)

    await returnTo(third, disk)
    await healthy(first)
    assert.equal(await cliAt(first).text(['consume', 'sole']), numbers(0, 40) + numbers(100, 103))
    const [, file = ''] = await third.process.logs(/tidelog inspect --records` prints them from ([^"]+)"/)
    const printed = await cliAt(first).text(['inspect', '--records', join(third.options.dataDir, file)])
    for (const value of [40, 49]) assert.match(printed, RegExp(`\\b${value}\\b.*\\b${value}\\b`))
  })
})

describe('a node whose disk is rolled back to a snapshot', () => {
  it('refuses to start, even while all other nodes are down, until the operator runs `tidelog rejoin`', async () => {
    await using at = await site()
    const { cluster, first, third } = at
    const { dataDir } = third.options
    const snapshot = join(at.path, 'snapshot')
    await createSole(third, 'sole')
    third.process.signal('SIGSTOP')
    await cp(dataDir, snapshot, { recursive: true, filter: path => !path.endsWith('.lock') })
    third.process.signal('SIGCONT')
    await healthy(first)
    await append(third, 'sole', 50, 55)
    await cliAt(first).text(['produce', 'safe'], numbers(50, 100))
    await healthy(first)
    await third.kill()
    await rm(dataDir, { recursive: true })
    await rename(snapshot, dataDir)

    assert.match(await refusalOf(third.spawn()), /lacks writes that node 3 has confirmed.*tidelog rejoin/)
    for (const node of cluster.nodes) await node.kill()
    assert.match(await refusalOf(third.spawn()), /lacks writes that node 3 has confirmed.*tidelog rejoin/)
    assert.equal((await rejoin(dataDir)).code, 0)
    await cluster.startAll()
    const cli = cliAt(first)
    assert.match((await cli.run(['cluster', 'health'])).stderr, /cluster recover --topic sole --partition 0/)
    assert.match(await cli.text(['cluster', 'recover', '--topic', 'sole', '--accept-data-loss']), /from 50 +perhaps/)
    await healthy(first)
    assert.equal(await cli.text(['consume', 'sole']), numbers(0, 50))
    assert.equal(await cli.text(['consume', 'safe']), numbers(0, 100))
  })
})
