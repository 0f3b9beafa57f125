/** Nodes of a release before the previous one cannot be in a cluster with today's. The advice of each refusal leads to a healthy cluster. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { unsupportedRelease } from '../released/releases.ts'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { Cli } from '../support/cli.ts'
import { smallInternalTopics } from '../support/js-producers.ts'
import { type Machine, Machines } from '../support/machines.ts'
import { isHistoryMissing, programOf } from '../support/released-program.ts'
import { pathsIn, tempDir } from '../support/temp-dir.ts'
import { todays } from './rolling-restart.ts'

const skip = isHistoryMissing(unsupportedRelease)
const waitMs = 60_000

async function releaseIn(owned: AsyncDisposableStack, commit: string) {
  return { program: programOf(commit, owned.use(await tempDir()).path), under: [process.execPath] }
}

async function startOldCluster(owned: AsyncDisposableStack, dir: string, flags: readonly string[] = []) {
  const old = await releaseIn(owned, unsupportedRelease)
  const cluster = owned.use(await Machines.layOut({ dir, canBeCut: false, set: smallInternalTopics, flags }))
  await Promise.all(cluster.nodes.map(node => startAs(node, old)))
  return { cluster, old }
}

function startAs(node: Machine, options: Partial<Machine['options']>): Promise<void> {
  node.options = { ...node.options, ...options }
  return node.start()
}

async function assertRefused(node: Machine, options: Partial<Machine['options']>): Promise<void> {
  node.options = { ...node.options, ...options }
  const refused = node.spawn()
  assert.equal((await refused.ended(waitMs)).code, 78, refused.stderr)
  assert.match(refused.stderr, /node [12] at \S+ runs a release before 0\.9\.0.*stop all nodes/)
}

/** The mode and the content of everything in a folder. */
function filesIn(folder: string): string[] {
  return ['', ...pathsIn(folder)].sort().map(name => {
    const stats = statSync(join(folder, name))
    const content = stats.isFile() ? createHash('sha256').update(readFileSync(join(folder, name))) : null
    return `${name} ${stats.mode} ${content?.digest('hex')}`
  })
}

describe('beside running nodes of release 0.8.0', { skip }, () => {
  it('a node with a directory of that release refuses to start and changes nothing, and a full stop upgrades it', async () => {
    await using owned = new AsyncDisposableStack()
    const dir = owned.use(await tempDir()).path
    const authority = await TestAuthority.make(dir)
    const { cluster, old } = await startOldCluster(owned, dir, tlsFlags(await authority.files('node'), authority))
    const cli = new Cli(cluster.address, { TIDELOG_CLIENT_TLS_CA: authority.caFile })
    await cli.text(['produce', 'orders', '-v', 'first', '--create'])
    const third = cluster.node(3)
    await third.process.stop()
    const before = filesIn(third.options.dataDir)
    await assertRefused(third, todays)
    assert.deepEqual(filesIn(third.options.dataDir), before)
    await startAs(third, old)

    await Promise.all(cluster.nodes.map(node => node.process.stop()))
    await Promise.all(cluster.nodes.map(node => startAs(node, todays)))
    await cli.text(['cluster', 'health', '--wait', '1m'])
    assert.equal(await cli.text(['consume', 'orders']), 'first\n')
  })

  it('a restore from the object store is refused, even with --take-over', async () => {
    await using owned = new AsyncDisposableStack()
    const dir = owned.use(await tempDir()).path
    const { cluster } = await startOldCluster(owned, dir, ['--store', join(dir, 'store')])
    const third = cluster.node(3)
    await third.kill()
    const flags = [...(third.options.flags ?? []), '--restore', '--take-over']
    await assertRefused(third, { ...todays, dataDir: join(dir, 'empty'), flags })
  })

  it('an upgraded node restarts and serves, and takes the old one back once that is upgraded', async () => {
    await using owned = new AsyncDisposableStack()
    const dir = owned.use(await tempDir()).path
    const { cluster, old } = await startOldCluster(owned, dir)
    const [first, second, third] = cluster.nodes as readonly [Machine, Machine, Machine]
    const cli = new Cli(`127.0.0.1:${first.port}`)
    await cli.text(['produce', 'orders', '-v', 'first', '--create'])
    await Promise.all(cluster.nodes.map(node => node.process.stop()))
    await Promise.all([first, second].map(node => startAs(node, todays)))

    third.options = { ...third.options, ...old }
    third.spawn()
    await first.process.logs(/node 3 at \S+ runs a release before 0\.9\.0.*upgrade it/)
    await Promise.all([first, second].map(node => node.restart()))
    await cli.text(['produce', 'orders', '-p', '0', '-v', 'second'])

    await third.kill()
    await startAs(third, todays)
    await cli.text(['cluster', 'health', '--wait', '1m'])
    assert.deepEqual((await cli.text(['consume', 'orders'])).trim().split('\n').sort(), ['first', 'second'])
  })
})
