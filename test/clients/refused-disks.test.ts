/** Real processes whose data directories are empty, outdated or replaced. Each test does what the messages advise. */
import assert from 'node:assert/strict'
import { cp, readdir, rename, rm, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { type Machine, Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { steadyPort, Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const waitMs = 60_000
const cliAt = ({ port }: { readonly port: number }) => new Cli(`127.0.0.1:${port}`)
const healthy = (node: { readonly port: number }) => cliAt(node).text(['cluster', 'health', '--wait', '1m'])
const numbers = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => `${from + i}\n`).join('')
const rejoin = (dataDir: string, ...more: string[]) => new Cli('').run(['rejoin', '--data-dir', dataDir, ...more])

/** Three nodes that others can join. `safe` has three replicas. */
async function site(journalDirs = false) {
  const stack = new AsyncDisposableStack()
  const { path } = stack.use(await tempDir())
  await writeFile(join(path, 'secret'), 'a secret of sixteen bytes and more\n')
  const flags = ['--cluster-secret-file', join(path, 'secret')]
  const set = { 'tidelog.journal.bytes': 16 << 20 }
  const cluster = stack.use(await Machines.layOut({ dir: path, canBeCut: false, flags, set }))
  const journalOf = ({ nodeId }: Machine) => join(path, `journal-${nodeId}`)
  for (const node of journalDirs ? cluster.nodes : []) addFlags(node, '--journal-dir', journalOf(node))
  const [first, second, third] = cluster.nodes as readonly [Machine, Machine, Machine]
  const peerAddress = (nodeId: number) => RegExp(`${nodeId}@([^,]+)`).exec(String(first.options.flags))?.[1] as string
  const joiner = async (name: string, via: number, more: readonly string[] = [], port?: number) => {
    const own = ['--join', peerAddress(via), '--peer-port', String(port ?? (await steadyPort())), ...flags, ...more]
    return stack.use(Tidelog.spawn({ dataDir: join(path, name), flags: own, set, httpPort: 0 }))
  }
  const parts = { path, cluster, first, second, third, journalOf, joiner }
  try {
    await cluster.startAll()
    await cliAt(first).text(['topic', 'create', 'safe', '--partitions', '1'])
    await cliAt(first).text(['produce', 'safe'], numbers(0, 50))
    await healthy(first)
  } catch (error) {
    await stack.disposeAsync()
    throw error
  }
  return { ...parts, [Symbol.asyncDispose]: () => stack.disposeAsync() }
}

function addFlags(node: Machine, ...flags: string[]): void {
  node.options = { ...node.options, flags: [...(node.options.flags ?? []), ...flags] }
}

async function refusalOf(process: Tidelog): Promise<string> {
  assert.equal((await process.ended(waitMs)).code, 78, process.stderr)
  return process.stderr
}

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

describe('a node that ran once on an empty mount point', () => {
  it('brings back the only replicas on its disk, and those on the mount point', async () => {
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

  it('fills gaps that were given up, and saves records whose offsets are in use again to a file', async () => {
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

describe('a node that is rolled back to a snapshot', () => {
  it('is refused, also when no other node remembers any more, and rejoins', async () => {
    await using at = await site()
    const { cluster, first, third } = at
    const [{ dataDir }, snapshot] = [third.options, join(at.path, 'snapshot')]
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

describe('the disk of --journal-dir', () => {
  const lose = async (node: Machine, journalDir: string) => {
    await node.kill()
    await rm(journalDir, { recursive: true })
    assert.match(await refusalOf(node.spawn()), /if that disk is lost, start with --accept-data-loss/)
    addFlags(node, '--accept-data-loss')
  }

  it('of one node is lost while all are down: it rejoins by itself, and no record is lost', async () => {
    await using at = await site(true)
    const { cluster, first, second } = at
    for (const node of cluster.nodes) await node.kill()
    await lose(first, at.journalOf(first))
    await cluster.startAll()
    await first.process.logs(/rejoins as a new disk/)
    await healthy(first)
    await second.kill()
    await cliAt(first).text(['produce', 'safe'], numbers(50, 51))
    assert.equal(await cliAt(first).text(['consume', 'safe']), numbers(0, 51))
  })

  it('has a file that is cut off: without the journal the node rejoins, and no record is lost', async () => {
    await using at = await site(true)
    const { first } = at
    const folder = join(at.journalOf(first), 'journal')
    await first.kill()
    for (const name of await readdir(folder)) await truncate(join(folder, name), 4096)
    assert.equal((await first.spawn().ended(waitMs)).code, 70)
    assert.match(first.process.stderr, /move the files in journal\/ elsewhere and start with --accept-data-loss/)
    for (const name of await readdir(folder)) await rename(join(folder, name), join(at.path, name))
    addFlags(first, '--accept-data-loss')
    await first.start()
    await healthy(first)
    assert.equal(await cliAt(first).text(['consume', 'safe']), numbers(0, 50))
  })

  /** Records and metadata get into files of the data directory when the journal needs room. */
  const fillJournals = async ({ cluster, first }: Awaited<ReturnType<typeof site>>) => {
    await cliAt(first).text(['topic', 'create', 'bulk'])
    await cliAt(first).text(['produce', 'bulk'], `${'x'.repeat(500_000)}\n`.repeat(100))
    for (const { options } of cluster.nodes) assert.ok((await readdir(options.dataDir)).includes('metadata'))
  }

  it('of every node is lost: they go on as from backups', async () => {
    await using at = await site(true)
    await fillJournals(at)
    for (const node of at.cluster.nodes) await lose(node, at.journalOf(node))
    await at.cluster.startAll()
    await healthy(at.first)
    await cliAt(at.first).text(['produce', 'safe'], numbers(50, 51))
    assert.equal(await cliAt(at.first).text(['consume', 'safe']), numbers(0, 51))
  })

  it('of the last node is lost: it waits for the others, until an operator says that it is the last', async () => {
    await using at = await site(true)
    const { first, second, third } = at
    await fillJournals(at)
    for (const node of [second, third]) {
      await node.kill()
      for (const folder of [node.options.dataDir, at.journalOf(node)]) await rm(folder, { recursive: true })
    }
    await lose(first, at.journalOf(first))
    await first.spawn().logs(/nodes 2 and 3 must respond.*tidelog rejoin --last/, waitMs)
    await first.process.stop()
    assert.match((await rejoin(first.options.dataDir, '--last')).stderr, /then run tidelog cluster recover/)
    await first.spawn().logs(/cluster recover/, waitMs)
    const recovers = async () => (await cliAt(first).run(['cluster', 'recover', '--accept-data-loss'])).code === 0
    await eventually(waitMs, 'the recovery', recovers)
    await Promise.all([second.start(), third.start()])
    await healthy(first)
    assert.equal(await cliAt(first).text(['consume', 'safe']), numbers(0, 50))
  })
})

describe('an empty node', () => {
  it('joins the cluster that calls it, although all of its --peers are empty', async () => {
    await using at = await site()
    const [fourth, fifth] = [await at.joiner('fourth', 1), await at.joiner('fifth', 1)]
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

  it('keeps the id of the joined node whose address it has', async () => {
    await using at = await site()
    const port = await steadyPort()
    for (const disk of ['old', 'new']) {
      const node = await at.joiner(disk, 1, [], port)
      await node.logs(/joined as node 4/, waitMs)
      await healthy(at.first)
      await node.kill()
    }
  })

  it('keeps its place when the frozen node that it has replaced wakes up while it restarts', async () => {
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
