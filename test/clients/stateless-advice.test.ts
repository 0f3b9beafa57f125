/** Real processes follow the advice that stateless clusters, volumes and restores from a store give, and end healthy. */
import assert from 'node:assert/strict'
import { cp } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { cliAt, produce, ready, refusalOf, site, waitMs, whenHealthy, withOrders } from '../support/stateless-site.ts'
import { steadyPort } from '../support/tidelog.ts'

describe('an object store that a stateless cluster uses', () => {
  it('is refused to an unrelated new node even if the cluster has no traffic, but the node can `--join`', async () => {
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

  it('can be taken over by another node with `--take-over`, which fences the previous owner', async () => {
    await using at = await site()
    const east = await at.founders('east', 1, ...at.stateless())
    const west = await at.founders('west', 1, ...at.stateless())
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

  it("cannot be restored with `--restore` until the cluster's node is stopped", async () => {
    await using at = await site({ 'tidelog.store.metadata.ms': 2000 })
    const first = await withOrders(await at.start('first', ...at.stateless()), ['one'])
    const restoring = ['--store', at.pathOf('store'), '--restore']
    assert.match(await refusalOf(at.spawn('second', ...restoring)), /is running, .*: stop it/)
    await first.stop()
    assert.deepEqual(await whenHealthy(await at.start('second', ...restoring)), ['one'])
  })
})

describe('a refused --stateless start or restore succeeds once its advice is followed', () => {
  it('for the wrong object store: correct `--store`, or begin a new cluster', async () => {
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

  it('for the store of a cluster that is not stateless, or of several clusters: use `--restore`', async () => {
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

  it('for a lost majority of the initial nodes: list only the remaining nodes in `--peers`', async () => {
    await using at = await site()
    const founder = await at.founders('node', 3, ...at.stateless())
    const [first, ...lost] = await ready(founder(1), founder(2), founder(3))
    await withOrders(first, ['one'])
    await at.wipe(first, ...lost)
    const left = founder(1)
    await left.logs(/start the nodes that are left with --node-id and a --peers list of just those nodes/, waitMs)
    await left.stop()
    const [alone] = await ready((await at.founders('node', 1, ...at.stateless()))(1))
    assert.deepEqual(await whenHealthy(alone), ['one'])
  })

  it('for a missing `--journal-store` volume: start a node with that volume', async () => {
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
