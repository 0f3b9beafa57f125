/** `tidelog backup --all-nodes` with real processes: four nodes with two replicas, so that no node has everything. */
import assert from 'node:assert/strict'
import { cpSync, existsSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { beginBackupApi } from '../../src/broker/internal/messages.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machines } from '../support/machines.ts'
import { isHistoryMissing, programOf } from '../support/released-program.ts'
import { quick } from '../support/stored.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

interface Made {
  readonly path: string
  readonly complete: boolean
  readonly parts: readonly { readonly node: number; readonly takenAtMs: number }[]
  readonly missingNodes: readonly number[]
  readonly removed: readonly string[]
  readonly spared: readonly string[]
}

const waitMs = 60_000
const small = { 'tidelog.journal.bytes': 16 << 20, 'offsets.topic.num.partitions': 2 }
const offline = new Cli('')
const words = (line: string) => line.split(' ')
const setsIn = (folder: string) => readdirSync(folder).filter(name => name.startsWith('set-'))
const filesIn = (folder: string, ending: string) =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter(path => path.endsWith(ending))

async function backUp(cli: Cli, line: string, code = 0): Promise<Made & { readonly stderr: string }> {
  const { stdout, stderr, ...ended } = await cli.run(words(`backup ${line} --all-nodes -o json`))
  assert.equal(ended.code, code, stderr)
  return { ...JSON.parse(stdout), stderr }
}

async function assertFails(line: string, code: number, why: RegExp, cli = offline): Promise<void> {
  const ended = await cli.run(words(line))
  assert.equal(ended.code, code, ended.stderr)
  assert.match(ended.stderr, why)
}

const assertComplete = async (path: string) =>
  assert.match(await offline.text(['inspect', '--check', path]), /backup set +\d+ +complete$/m)

function flipByte(path: string): void {
  const bytes = readFileSync(path)
  bytes.writeUInt8(bytes.readUInt8(bytes.length - 2) ^ 1, bytes.length - 2)
  writeFileSync(path, bytes)
}

/** Node 4 is a learner without the broker role. */
class FourNodes {
  dir = ''
  cluster!: Machines
  cli = offline
  readonly acknowledged: string[] = []
  readonly #cleanups = new AsyncDisposableStack()

  async start(release?: string): Promise<void> {
    this.dir = this.#cleanups.use(await tempDir()).path
    const source = this.#cleanups.use(await tempDir()).path
    const earlier = release === undefined ? {} : { program: programOf(release, source), under: [process.execPath] }
    this.cluster = this.#cleanups.use(await Machines.layOut({ dir: this.dir, nodes: 4, canBeCut: false, set: small }))
    for (const node of this.cluster.nodes) {
      const roles = node.nodeId === 4 ? ['--roles', 'storage'] : []
      node.options = { ...node.options, ...earlier, flags: [...(node.options.flags ?? []), ...roles] }
    }
    await this.cluster.startAll()
    this.cli = new Cli(`127.0.0.1:${this.cluster.node(1).port}`)
    await this.healthy()
    await this.run('topic create orders --partitions 8 --replication-factor 2 --config tidelog.segment.records=5')
    for (let round = 0; round < 3; round++) await this.write()
  }

  stop = () => this.#cleanups.disposeAsync()
  at = (name: string) => join(this.dir, name)
  run = (line: string, input = '') => this.cli.text(words(line), input)
  healthy = () => this.run('cluster health --wait 100s')

  async write(): Promise<void> {
    const values = Array.from({ length: 80 }, (_, index) => `${this.acknowledged.length + index}`)
    await this.run('produce orders -K :', values.map(value => `${value}:${value}\n`).join(''))
    this.acknowledged.push(...values)
  }

  /** Loses all disks, restores the nodes `restored`, and starts all nodes. */
  async restore(from: string, restored = [1, 2, 3, 4]): Promise<void> {
    for (const node of this.cluster.nodes) await node.kill()
    for (const { nodeId, options } of this.cluster.nodes) {
      rmSync(options.dataDir, { recursive: true })
      if (restored.includes(nodeId))
        await offline.text(words(`restore ${from} --node-id ${nodeId} --data-dir ${options.dataDir} --all-nodes`))
    }
    await this.cluster.startAll()
    await this.healthy()
  }

  async assertHas(values: readonly string[]): Promise<void> {
    const read = new Set((await this.run('consume orders')).split('\n'))
    assert.deepEqual(
      values.filter(value => !read.has(value)),
      [],
    )
  }

  /** Backs up while a client writes, and restores everything that was acknowledged before. */
  async assertRoundTrip(folder: string): Promise<void> {
    const due = [...this.acknowledged]
    let isDone = false
    const made = backUp(this.cli, folder).finally(() => {
      isDone = true
    })
    await Promise.all([made, eventually(waitMs, 'the set', () => this.write().then(() => isDone), 1)])
    await assertComplete((await made).path)
    await this.restore(folder)
    await this.assertHas(due)
    this.acknowledged.length = due.length
  }
}

describe('a set of all nodes', () => {
  const nodes = new FourNodes()
  const { at } = nodes
  before(() => nodes.start())
  after(nodes.stop)

  it('has every node, also a learner without the broker role, and links the unchanged files of the last set', async () => {
    const [first, second] = [await backUp(nodes.cli, at('linked')), await backUp(nodes.cli, at('linked'))]
    assert.deepEqual([second.complete, second.parts.map(({ node }) => node)], [true, [1, 2, 3, 4]])
    const seals = filesIn(first.path, '.seal')
    assert.ok(seals.some(path => path.startsWith('node-4')))
    for (const path of seals) assert.equal(statSync(join(second.path, path)).ino, statSync(join(first.path, path)).ino)
    await assertComplete(second.path)
  })

  it('begins on every node before it downloads a file', async () => {
    const { path, parts } = await backUp(nodes.cli, at('moment'))
    const firstFileMs = Math.min(...filesIn(path, '.seal').map(file => statSync(join(path, file)).mtimeMs))
    // File times come from a clock that can lag by a tick.
    assert.ok(Math.max(...parts.map(({ takenAtMs }) => takenAtMs)) <= firstFileMs + 10)
  })

  it('counts and deletes no backup of a single node, is not deleted by one, and is not confused with one', async () => {
    const folder = at('mixed')
    const single = async () => (await nodes.run(`backup ${folder} --one-node --keep 1 -o name`)).trim()
    const first = await backUp(nodes.cli, `${folder} --keep 2`)
    const own = await single()
    const second = await backUp(nodes.cli, `${folder} --keep 2`)
    assert.deepEqual(second.removed, [])
    assert.deepEqual((await backUp(nodes.cli, `${folder} --keep 2`)).removed, [basename(first.path)])
    assert.ok(existsSync(join(own, 'backup.json')))
    await assertFails(`restore ${folder} -D ${at('single')} --all-nodes`, 2, /differ in their nodes; name the backup/)
    await single()
    assert.equal(setsIn(folder).length, 2)
  })

  it('is taken by the plain command, replaces the one-node backups of its job, and restores that node without --node-id', async () => {
    const folder = at('plain')
    const own = (await nodes.run(`backup ${folder} --one-node -o name`)).trim()
    const made = JSON.parse(await nodes.run(`backup ${folder} --keep 1 -o json`))
    assert.deepEqual([made.node, made.damaged, made.parts.length, made.removed], [1, [], 4, [basename(own)]])
    const restored = await offline.text(words(`restore ${folder} -D ${at('named')} --all-nodes -o json`))
    assert.equal(JSON.parse(restored).backup, join(made.path, 'node-1'))
  })

  it('is saved with its named node by the plain command, which exits with 1, if another node refuses', async () => {
    await using busy = await KafkaClient.connect(nodes.cluster.node(2).port)
    assert.equal((await busy.call(beginBackupApi, 0, {})).errorCode, 0)
    const { code, stdout } = await nodes.cli.run(words(`backup ${at('refused')} -o name`))
    assert.equal(code, 1)
    await offline.text(words(`restore ${stdout.trim()} -D ${at('saved')} --all-nodes`))
  })

  it('neither counts nor deletes the sets of another cluster, and refuses the addresses of two', async () => {
    await using other = await Tidelog.start({ dataDir: at('other'), set: small })
    const { path } = await backUp(new Cli(other.address), at('shared'))
    await backUp(nodes.cli, `${at('shared')} --keep 1`)
    await assertComplete(path)
    const both = `${other.address},${nodes.cluster.address}`
    await assertFails(`backup ${at('shared')} --all-nodes -b ${both}`, 2, /different clusters/)
  })

  it('is incomplete for `inspect --check` without a file, a part or its manifest, or with a changed file', async () => {
    const { path } = await backUp(nodes.cli, at('checked'))
    const seal = filesIn(path, '.seal')[0] as string
    const changes: [change: (copy: string) => void, why: RegExp][] = [
      [copy => rmSync(join(copy, seal)), /\.seal: it is missing.*1 missing or corrupt file/s],
      [copy => flipByte(join(copy, seal.replace('.seal', '.log'))), /\.log: .*does not match its checksum/],
      [copy => rmSync(join(copy, 'node-4'), { recursive: true }), /node 4 is missing/],
      [copy => rmSync(join(copy, 'set.json')), /set\.json cannot be read/],
    ]
    for (const [index, [change, why]] of changes.entries()) {
      const copy = join(at(`changed-${index}`), basename(path))
      cpSync(path, copy, { recursive: true })
      change(copy)
      await assertFails(`inspect --check ${index % 2 === 0 ? copy : at(`changed-${index}`)}`, 1, why)
    }
  })

  it('is incomplete for `inspect --check` if its newest metadata names a segment that no part has', async () => {
    const old = await backUp(nodes.cli, at('torn'))
    for (let round = 0; round < 2; round++) await nodes.write()
    const { path } = await backUp(nodes.cli, at('torn'))
    rmSync(join(old.path, 'node-4'), { recursive: true })
    renameSync(join(path, 'node-4'), join(old.path, 'node-4'))
    await assertFails(`inspect --check ${old.path}`, 1, /no part has \d+ segments?: orders-\d (at|from) offset/)
  })

  it('is resumed after a kill, which leaves the earlier set complete', async () => {
    const folder = at('killed')
    const first = await backUp(nodes.cli, folder)
    await nodes.write()
    const killed = nodes.cli.start(words(`backup ${folder} --all-nodes --keep 1`))
    await eventually(waitMs, 'the first file', () => existsSync(join(folder, 'unfinished-set/node-4/topics')), 1)
    killed.child.kill('SIGKILL')
    assert.equal((await killed.ended()).code, null)
    await assertComplete(first.path)
    // As left by a run from before a node was removed.
    cpSync(join(first.path, 'node-1'), join(folder, 'unfinished-set/node-9'), { recursive: true })
    const { path } = await backUp(nodes.cli, `${folder} --keep 1`)
    await assertComplete(path)
    assert.deepEqual(readdirSync(folder).sort(), ['.lock', basename(path)])
    assert.deepEqual(readdirSync(path).sort(), ['node-1', 'node-2', 'node-3', 'node-4', 'set.json'])
  })

  it('is taken by one run at a time in a folder, and begins again until another backup of a node has ended', async () => {
    const busy = await KafkaClient.connect(nodes.cluster.node(2).port)
    assert.equal((await busy.call(beginBackupApi, 0, {})).errorCode, 0)
    const refused = await backUp(nodes.cli, at('busy'), 1).finally(() => busy[Symbol.asyncDispose]())
    assert.match(refused.stderr, /node 2 is missing: another backup is in progress/)

    const both = await Promise.all([1, 2].map(() => nodes.cli.run(words(`backup ${at('twice')} --all-nodes`))))
    for (const { code, stderr } of both) assert.ok(code === 0 || /is in use/.test(stderr), stderr)
    await assertComplete(at('twice'))
  })

  it('restores a cluster that was written during the backup', () => nodes.assertRoundTrip(at('whole')))

  it('saves the other nodes if one is down, deletes nothing, and is not counted or chosen later', async () => {
    const folder = at('lacking')
    const [first, second] = [await backUp(nodes.cli, folder), await backUp(nodes.cli, folder)]
    await nodes.cluster.node(4).kill()
    const lacking = await backUp(nodes.cli, `${folder} --keep 1`, 1)
    assert.deepEqual([lacking.parts.length, lacking.missingNodes, setsIn(folder).length], [3, [4], 3])
    await assertFails(`inspect --check ${lacking.path}`, 1, /node 4 is missing/)
    const into = (name: string) => `--data-dir ${at(name)} --all-nodes`
    const { stdout } = await offline.run(words(`restore ${folder} --node-id 1 ${into('chosen')} -o json`))
    assert.equal(JSON.parse(stdout).backup, join(second.path, 'node-1'))
    await assertFails(`restore ${folder} ${into('none')}`, 2, /nodes 1, 2, 3, 4; choose one with --node-id/)
    await assertFails(`restore ${lacking.path} --node-id 4 ${into('none')}`, 5, /no readable part of node 4/)
    await assertFails(`restore ${folder} --node-id 1 --data-dir ${at('none')}`, 1, /restore each with --all-nodes/)

    await nodes.restore(lacking.path, [1, 2, 3])
    await nodes.assertHas(nodes.acknowledged)
    assert.deepEqual((await backUp(nodes.cli, `${folder} --keep 2`)).removed, [basename(first.path)])
    // These two are the newest from before the restore.
    assert.deepEqual((await backUp(nodes.cli, `${folder} --keep 2`)).spared, [
      basename(lacking.path),
      basename(second.path),
    ])
  })

  it('takes each node’s own address if the advertised one leads to a single node', async () => {
    const advertise = ['--advertise', `127.0.0.1:${nodes.cluster.node(1).port}`]
    await Promise.all(nodes.cluster.nodes.map(node => node.kill()))
    for (const node of nodes.cluster.nodes)
      node.options = { ...node.options, flags: [...(node.options.flags ?? []), ...advertise] }
    await nodes.cluster.startAll()
    await nodes.healthy()
    const { stderr } = await backUp(nodes.cli, at('one-address'), 1)
    assert.match(stderr, /node 2 is missing: .*give each node’s own address in --brokers/)
    await backUp(new Cli(nodes.cluster.address), at('one-address'))
  })
})

describe('a set of nodes that run release 0.9.0', { skip: isHistoryMissing('e36d1f0') }, () => {
  const nodes = new FourNodes()
  before(() => nodes.start('e36d1f0'))
  after(nodes.stop)

  it('is complete, and restores the cluster', () => nodes.assertRoundTrip(nodes.at('sets')))
})

describe('a set of a standalone broker', () => {
  it('needs the object store for released segments, and `inspect --check` lists it', async () => {
    await using dir = await tempDir()
    const store = join(dir.path, 'store')
    const options = { dataDir: join(dir.path, 'data'), set: { ...small, ...quick }, flags: ['--store', store] }
    await using broker = await Tidelog.start(options)
    await using client = await KafkaClient.connect(broker.port)
    const cli = new Cli(broker.address)
    const configs = { 'remote.storage.enable': 'true', 'local.retention.ms': 1, 'tidelog.segment.records': 1 }
    await client.createTopic('clicks', 1, { ...configs, 'file.delete.delay.ms': 0 })
    for (const value of ['one', 'two', 'three']) await cli.text(words(`produce clicks -v ${value}`))
    await eventually(waitMs, 'local retention', async () => (await client.earliestLocal('clicks', 0)) >= 1)
    const hasFirst = () => filesIn(options.dataDir, '.log').some(path => path.includes('0'.repeat(20)))
    await eventually(waitMs, 'the deletion of the first segment', () => !hasFirst())
    const { path, stderr } = await backUp(cli, join(dir.path, 'sets'))
    assert.match(stderr, /only the object store has \d segments?: clicks-0 at offsets 0 to 0/)
    await broker.stop()
    await assertComplete(path)
    const moved = join(dir.path, 'moved')
    renameSync(store, moved)
    await assertFails(`inspect --check ${path}`, 1, /the object store/)
    assert.ok(!existsSync(store))
    await offline.text(words(`inspect --check ${path} --store ${moved}`))
    for (const object of filesIn(moved, '').filter(key => /\/p\/[^/]+\/\d/.test(key))) rmSync(join(moved, object))
    const gone = /neither a part nor the object store .* has \d segments?: clicks-0 at offsets 0 to 0/
    await assertFails(`inspect --check ${path} --store ${moved}`, 1, gone)
  })

  it('is incomplete for as long as the broker has a corrupt file, and then gets the repaired one', async () => {
    await using dir = await tempDir()
    const [dataDir, folder] = [join(dir.path, 'data'), join(dir.path, 'sets')]
    await using broker = await Tidelog.start({ dataDir, set: small })
    const cli = new Cli(broker.address)
    await cli.text(words('topic create orders --config tidelog.segment.records=1'))
    for (const value of ['one', 'two']) await cli.text(words(`produce orders -v ${value}`))
    const seal = await eventually(waitMs, 'a seal file', () => filesIn(dataDir, '.seal')[0] ?? null)
    const log = join(dataDir, seal.replace('.seal', '.log'))
    flipByte(log)
    for (let run = 0; run < 2; run++)
      assert.match((await backUp(cli, `${folder} --keep 1`, 1)).stderr, /has 1 corrupt file/)
    await assertFails(`restore ${folder} -D ${join(dir.path, 'none')}`, 5, /no set is complete/)
    flipByte(log)
    assert.equal(setsIn(folder).length, 1)
    assert.equal((await backUp(cli, `${folder} --keep 1`)).removed.length, 1)
    await assertComplete(folder)
    await offline.text(words(`restore ${folder} -D ${join(dir.path, 'restored')}`))
  })
})

it('a stateless cluster has no sets, and the error names the backup of its store', async () => {
  await using dir = await tempDir()
  const flags = ['--stateless', '--store', join(dir.path, 'store')]
  await using broker = await Tidelog.start({ dataDir: join(dir.path, 'data'), flags })
  const cli = new Cli(broker.address)
  await cli.text(words('produce orders -v first --create'))
  const { code, stderr } = await cli.run(words(`backup ${join(dir.path, 'sets')} --all-nodes`))
  assert.equal(code, 2, stderr)
  await offline.text(words(`backup ${join(dir.path, 'sets')} --store ${/--store '(.*)'/.exec(stderr)?.[1]}`))
})
