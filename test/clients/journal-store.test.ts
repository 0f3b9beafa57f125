/** Real processes with `--journal-store`, and folders as their volume and their store. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdir, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { Cli } from '../support/cli.ts'
import { pathsIn, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const waitMs = 60_000

async function site() {
  const cleanups = new AsyncDisposableStack()
  const { path } = cleanups.use(await tempDir())
  const pathOf = (name: string) => join(path, name)
  const spawn = (...flags: readonly string[]) => {
    const node = Tidelog.spawn({ dataDir: pathOf('data'), flags })
    cleanups.defer(async () => void (await node.kill()))
    return node
  }
  const start = async (...flags: readonly string[]) => {
    const node = spawn('--stateless', '--store', pathOf('store'), ...flags)
    await node.ready()
    return { node, cli: new Cli(`localhost:${node.port}`) }
  }
  const wipe = async (node: Tidelog) => {
    await node.kill()
    await rm(node.dataDir, { recursive: true })
  }
  return { pathOf, spawn, start, wipe, [Symbol.asyncDispose]: () => cleanups.disposeAsync() }
}

const objectsIn = async (folder: string) => pathsIn(folder).filter(name => /\/j\/\d+\/\d{16}$/.test(name))

describe('--journal-store', () => {
  it('brings back the records of a node whose data directory was wiped, once its volume is mounted', async () => {
    await using at = await site()
    const volume = at.pathOf('volume')
    const first = await at.start('--journal-store', volume)
    await first.node.logs(/is the new volume/, waitMs)
    await first.cli.text(['topic', 'create', 'orders'])
    await first.cli.text(['produce', 'orders'], 'one\n')
    assert.deepEqual([(await objectsIn(volume)).length, await objectsIn(at.pathOf('store'))], [1, []])
    await at.wipe(first.node)

    await rename(volume, at.pathOf('detached'))
    await mkdir(volume)
    const second = await at.start('--journal-store', volume)
    await second.node.logs(/wait for the takeover of its journal: it is on the volume [0-9a-f]{32}/, waitMs)
    assert.deepEqual(await readdir(volume), [])
    await rename(at.pathOf('detached'), volume)
    await second.node.logs(/took over the journal[\s\S]*/, waitMs)
    await second.node.logs(/works again/, waitMs)
    await second.cli.text(['produce', 'orders'], 'two\n')
    await eventually(waitMs, 'a seal and one new object', async () => (await objectsIn(volume)).length === 2)
    await second.node.stop()

    await rm(volume, { recursive: true })
    await rm(at.pathOf('data'), { recursive: true })
    const third = await at.start()
    assert.equal(await third.cli.text(['consume', 'orders', '-n', '2']), 'one\ntwo\n')
  })

  it('loses the half-written objects that a kill left, as the store does, by the deadline of erasure', async () => {
    await using at = await site()
    const set = ['tidelog.erase.within.ms=4000', 'remote.log.manager.task.interval.ms=200'].flatMap(one => [
      '--set',
      one,
    ])
    const { node, cli } = await at.start('--journal-store', at.pathOf('volume'), ...set)
    await node.logs(/is the new volume/, waitMs)
    const [id] = await readdir(at.pathOf('volume/journals'))
    const folders = ['store', `volume/journals/${id}`].map(name => at.pathOf(`${name}/.unfinished`))
    for (const folder of folders) await writeFile(join(folder, 'left'), 'half')
    for (const folder of folders)
      await eventually(15_000, `${folder} has no draft`, async () => !(await readdir(folder)).includes('left'))
    await cli.text(['topic', 'create', 'orders'])
    await cli.text(['produce', 'orders'], 'one\n')
  })

  it('is refused if it is inside the data directory, or if `--store` is missing', async () => {
    await using at = await site()
    for (const [flags, sentence] of [
      [['--store', at.pathOf('store'), '--journal-store', at.pathOf('data/volume')], /is inside the data directory/],
      [['--store', at.pathOf('store'), '--journal-store', 'nfs.example.test:/export'], /looks like an address/],
      [['--journal-store', at.pathOf('volume')], /journal-store needs the store/],
    ] as const) {
      const node = at.spawn(...flags)
      assert.equal((await node.ended(waitMs)).code, 78)
      assert.match(node.stderr, sentence)
    }
    assert.deepEqual(['data/volume', 'data/identity', 'store', 'volume'].map(at.pathOf).filter(existsSync), [])
  })
})
