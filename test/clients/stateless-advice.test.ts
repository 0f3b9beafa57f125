/** Real processes follow the advice that stateless clusters, volumes and restores from a store give, and end healthy. */
import assert from 'node:assert/strict'
import { cp, rename, rm } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { cliAt, ready, refusalOf, site, waitMs, whenHealthy } from '../support/stateless-site.ts'
import { steadyPort, type Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const quick = { 'remote.log.manager.task.interval.ms': 200, 'tidelog.store.ack.ms': 10 }
const segmentObject = /\/p\/.*\/\d{20}\./
const journalObject = /\/j\/\d+\/\d{16}$/

/** Each value is a batch of its own. */
async function withOrders(node: Tidelog, values: readonly string[], ...options: readonly string[]): Promise<Tidelog> {
  await cliAt(node).text(['topic', 'create', 'orders', '--partitions', '1', ...options])
  for (const value of values) await produce(node, value)
  return node
}

const produce = (node: Tidelog, value: string) => cliAt(node).text(['produce', 'orders'], `${value}\n`)

describe('a store that another cluster uses', () => {
  it('is not taken from an idle cluster; the stray node can join it', async () => {
    await using at = await site()
    const peerPort = await steadyPort()
    const first = await at.start('first', ...at.stateless(), '--node-id', '1', '--peers', `1@localhost:${peerPort}`)
    await withOrders(first, ['one'])
    assert.match(
      await refusalOf(at.spawn('stray', ...at.stateless())),
      /running on other nodes; add this node .* --join/,
    )
    const joining = ['--peer-port', `${await steadyPort()}`, '--join', `localhost:${peerPort}`]
    assert.deepEqual(await whenHealthy(await at.start('stray', ...at.stateless(), ...joining)), ['one'])
    assert.equal((await at.objects(/-claim\./)).length, 1)
  })

  it('is taken with --take-over, or when the other nodes are stopped; who loses it stands down', async () => {
    await using at = await site()
    const [east, west] = [await at.founders('east', 1), await at.founders('west', 1)]
    const [first] = await ready(east(1))
    await withOrders(first, ['one'])
    const stray = west(1)
    await stray.logs(
      /stands down; .* stop those nodes and restart this one, or restart it once with --take-over/,
      waitMs,
    )
    await stray.stop()
    const [second] = await ready(west(1, '--take-over'))
    await produce(second, 'two')
    assert.notEqual((await cliAt(first).run(['topic', 'create', 'late'])).code, 0)
    await first.logs(/stands down/, waitMs)
    assert.deepEqual(await whenHealthy(second), ['one', 'two'])
    await Promise.all([second.stop(), first.stop()])
    assert.deepEqual(await whenHealthy((await ready(east(1)))[0]), ['one', 'two'])
  })

  it('is not restored by --restore until its node is stopped', async () => {
    await using at = await site({ 'tidelog.store.metadata.ms': 2000 })
    const first = await withOrders(await at.start('first', ...at.stateless()), ['one'])
    const restoring = ['--store', at.pathOf('store'), '--restore']
    assert.match(await refusalOf(at.spawn('second', ...restoring)), /is running, .*: stop it/)
    await first.stop()
    assert.deepEqual(await whenHealthy(await at.start('second', ...restoring)), ['one'])
  })
})

describe('a store that lacks objects', () => {
  async function withoutSecondSegment(at: Awaited<ReturnType<typeof site>>): Promise<string> {
    const node = await at.start('node', ...at.stateless())
    await withOrders(
      node,
      ['one', 'two', 'three', 'four'],
      '--config',
      'tidelog.segment.records=1',
      '--config',
      'segment.ms=1',
    )
    await eventually(waitMs, 'uploads', async () => (await at.objects(segmentObject)).length >= 3)
    await node.stop()
    await at.wipe(node)
    const [, second = ''] = await at.objects(segmentObject)
    await rename(second, at.pathOf('lost'))
    return second
  }

  async function problemsOf(node: Tidelog): Promise<string> {
    let said = ''
    await eventually(waitMs, 'a verdict', async () => {
      const { code, stdout } = await cliAt(node).run(['cluster', 'health', '--output', 'json'])
      assert.notEqual(code, 0, stdout)
      said = stdout
      return said.includes('OBJECTS_MISSING')
    })
    return said
  }

  it('is named by the start and by health, also after a restart, until they are put back', async () => {
    await using at = await site(quick)
    const path = await withoutSecondSegment(at)
    const first = await at.start('node', ...at.stateless())
    assert.ok(
      first.stderr.includes(`${path.slice(at.pathOf('store/').length)} is missing, with offsets 1 to 1 of orders-0`),
    )
    assert.doesNotMatch(first.stderr, /nothing missing/)
    await first.stop()
    const node = await at.start('node', ...at.stateless())
    assert.match(await problemsOf(node), /put the objects back.*offsets 1 to 1 of orders-0/)
    await rename(at.pathOf('lost'), path)
    assert.deepEqual(await whenHealthy(node), ['one', 'two', 'three', 'four'])
  })

  it('continues without their segments after --accept-data-loss', async () => {
    await using at = await site(quick)
    await withoutSecondSegment(at)
    const first = await at.start('node', ...at.stateless())
    assert.match(
      await problemsOf(first),
      /stop all nodes, and start them once with empty data directories and --accept-data-loss/,
    )
    await first.stop()
    await at.wipe(first)
    const node = await at.start('node', ...at.stateless(), '--accept-data-loss')
    await produce(node, 'five')
    assert.deepEqual(await whenHealthy(node), ['one', 'three', 'four', 'five'])
  })

  it('is healthy as an ordinary cluster when their records are trimmed', async () => {
    await using at = await site(quick)
    await withoutSecondSegment(at)
    const node = await at.start('node', '--store', at.pathOf('store'), '--restore', '--take-over')
    assert.match(await problemsOf(node), /delete the records up to their ends with tidelog topic trim/)
    await cliAt(node).text(['topic', 'trim', 'orders', '--before', '2', '--yes'])
    assert.deepEqual(await whenHealthy(node), ['three', 'four'])
  })

  for (const [what, pattern, advice] of [
    ['a journal', journalObject, /is missing; put the object back, or start with --accept-data-loss/],
    ['the metadata log', /\/l\/\d/, /put that object back, or start with --accept-data-loss/],
  ] as const) {
    it(`of ${what} is refused until they are put back, or the loss is accepted`, async () => {
      await using at = await site({ 'tidelog.store.ack.ms': 10 })
      const first = await withOrders(await at.start('node', ...at.stateless()), ['one', 'two', 'three'])
      for (const topic of ['second', 'third']) await cliAt(first).text(['topic', 'create', topic])
      await at.wipe(first)
      await rm((await at.objects(/\/h\/\d/))[0] as string)
      const path = (await at.objects(pattern)).at(-2) as string
      await rename(path, at.pathOf('lost'))
      assert.match(await refusalOf(at.spawn('node', ...at.stateless())), advice)
      await cp(at.pathOf('store'), at.pathOf('same'), { recursive: true })
      await rename(at.pathOf('lost'), path)
      const [whole, cut] = await ready(
        at.spawn('node', ...at.stateless()),
        at.spawn('other', ...at.stateless('same'), '--accept-data-loss'),
      )
      assert.deepEqual(await whenHealthy(whole), ['one', 'two', 'three'])
      assert.match(await cliAt(whole).text(['topic', 'list']), /second[\s\S]*third/)
      assert.match(cut.stderr, /are lost/)
      assert.deepEqual(await whenHealthy(cut), pattern === journalObject ? ['one'] : ['one', 'two', 'three'])
    })
  }
})

describe('a start that cannot go on', () => {
  it('with another store works when --store is corrected, or begins a new cluster', async () => {
    await using at = await site()
    const first = await withOrders(await at.start('node', ...at.stateless()), ['one'])
    const other = await at.start('other', ...at.stateless('other-store'))
    await Promise.all([first.stop(), other.stop()])
    const advice = /correct --store, or begin a new cluster with an empty data directory and an empty store/
    assert.match(await refusalOf(at.spawn('node', ...at.stateless('other-store'))), advice)
    const corrected = await at.start('node', ...at.stateless())
    assert.deepEqual(await whenHealthy(corrected), ['one'])
    await at.wipe(corrected)
    assert.deepEqual(await whenHealthy(await withOrders(await at.start('node', ...at.stateless('new')), [])), [])
  })

  it('with the store of an ordinary cluster restores that, and of several clusters the one that is named', async () => {
    await using at = await site({ 'tidelog.store.metadata.ms': 200 })
    const flags = ['--store', at.pathOf('store')]
    await at.wipe(await withOrders(await at.start('node', ...flags), ['one'], '--config', 'tidelog.flush=store'))
    assert.match(
      await refusalOf(at.spawn('node', ...at.stateless())),
      /restore it with --restore and without --stateless/,
    )
    const restored = await at.start('node', ...flags, '--restore')
    assert.deepEqual(await whenHealthy(restored), ['one'])

    for (const name of ['a', 'b']) {
      await (await withOrders(await at.start(name, ...at.stateless(`store-${name}`)), ['of two'])).stop()
      await cp(at.pathOf(`store-${name}`), at.pathOf('both'), { recursive: true })
    }
    const [, name = ''] = /as in --restore (\S+),/.exec(await refusalOf(at.spawn('c', ...at.stateless('both')))) ?? []
    assert.deepEqual(await whenHealthy(await at.start('c', ...at.stateless('both'), `--restore=${name}`)), ['of two'])
  })

  it('without most founders continues with a --peers list of the nodes that are left', async () => {
    await using at = await site()
    const founder = await at.founders('node', 3)
    const [first, ...lost] = await ready(founder(1), founder(2), founder(3))
    await withOrders(first, ['one'])
    await at.wipe(first, ...lost)
    const left = founder(1)
    await left.logs(/start the nodes that are left with --node-id and a --peers list of just those nodes/, waitMs)
    await left.stop()
    const [alone] = await ready((await at.founders('node', 1))(1))
    assert.deepEqual(await whenHealthy(alone), ['one'])
  })

  it('without a volume continues when a node has it', async () => {
    await using at = await site()
    const volume = ['--journal-store', at.pathOf('volume')]
    await at.wipe(await withOrders(await at.start('node', ...at.stateless(), ...volume), ['one']))
    const restored = await at.start('node', '--store', at.pathOf('store'), '--restore', '--take-over')
    await restored.logs(/some partitions wait for nodes that have these volumes as --journal-store/, waitMs)
    assert.match((await cliAt(restored).run(['cluster', 'health'])).stdout, /start one with it as --journal-store/)
    await restored.stop()
    assert.deepEqual(await whenHealthy(await at.start('node', '--store', at.pathOf('store'), ...volume)), ['one'])
  })
})
