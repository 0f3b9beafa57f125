/** `tidelog backup --all-nodes` with real processes: four nodes with two replicas, so that no node has everything. */
import assert from 'node:assert/strict'
import { cpSync, existsSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs'
import { basename, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { beginBackupApi } from '../../src/broker/internal/messages.ts'
import {
  assertComplete,
  assertFails,
  backUp,
  FourNodes,
  filesIn,
  flipByte,
  offline,
  setsIn,
  small,
  waitMs,
  words,
} from '../support/backup-sets.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

describe('a set of all nodes', () => {
  const nodes = new FourNodes()
  const { at } = nodes
  before(() => nodes.start())
  after(nodes.stop)

  it('has every node, also a learner without the broker role, and links the unchanged files of the last set', async () => {
    const first = await backUp(nodes.cli, at('linked'))
    const second = await backUp(nodes.cli, at('linked'))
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
    const first = await backUp(nodes.cli, folder)
    const second = await backUp(nodes.cli, folder)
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
