/**
 * A cluster goes from an earlier program to today's and back, one node after the other as docs/cluster.md says, while a program of somebody's
 * writes and reads.
 *
 *     UPGRADE_FROM=COMMIT node_modules/.bin/node --test test/operations/upgrade.test.ts
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { Cli } from '../support/cli.ts'
import { Machines } from '../support/machines.ts'
import { programOf, whyNoUpgradeFrom } from '../support/released-program.ts'
import { tempDir } from '../support/temp-dir.ts'
import { steadyPort, Tidelog } from '../support/tidelog.ts'
import { Program } from './program.ts'
import { restart, todays } from './rolling-restart.ts'

/** The last one that knew feature levels up to 6 only, and so no users. */
const withoutUsers = 'f1ea62d'
const { UPGRADE_FROM } = process.env
const commits =
  UPGRADE_FROM === undefined
    ? [withoutUsers, 'c701309', '001570d', '198ae79', 'bfb291b', '1db316c', 'f258459', '715c0d3']
    : [UPGRADE_FROM]

for (const commit of commits)
  describe(`a cluster that runs the old commit ${commit}`, { skip: whyNoUpgradeFrom(commit) }, () => {
    it('is upgraded and downgraded node by node, and no client gets an error', async test => {
      await using source = await tempDir()
      await using dir = await tempDir()
      const earlier = { program: programOf(commit, source.path), under: [process.execPath] }
      await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false })
      for (const node of cluster.nodes) node.options = { ...node.options, ...earlier }
      await cluster.startAll()
      const cli = new Cli(cluster.address)
      await cli.text(['topic', 'create', 'orders', '--partitions', '3'])
      const config = { brokers: cluster.address.split(',') }
      await using service = await Program.start({ config, topic: 'orders', group: 'billing', processed: new Set() })

      for (const node of cluster.nodes) await restart(node, todays, service)
      await restart(cluster.node(1), earlier, service)
      const addUser = ['user', 'add', 'admin', '-b', `127.0.0.1:${cluster.node(2).port}`]
      if (commit === withoutUsers)
        assert.match((await cli.run(addUser, 'low water')).stderr, /node 1 knows level \d only/)
      for (const node of cluster.nodes.slice(1)) await restart(node, earlier, service)
      test.diagnostic(`${await service.stop()} records written and read`)
    })
  })

describe('a cluster that runs release 0.2.0 (c701309)', { skip: whyNoUpgradeFrom('c701309') }, () => {
  it('accepts a fourth node only when all running nodes have been upgraded', async () => {
    await using source = await tempDir()
    await using dir = await tempDir()
    const earlier = { program: programOf('c701309', source.path), under: [process.execPath] }
    await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false })
    for (const node of cluster.nodes) node.options = { ...node.options, ...earlier }
    await cluster.startAll()
    await new Cli(cluster.address).text(['produce', 'orders', '-v', 'first', '--create'])
    const peerPort = String(await steadyPort())
    const addresses = (cluster.node(1).options.flags?.[3] ?? '').split(',').map(entry => entry.slice(2))
    const joinAt = (nodeId: number) => {
      const flags = ['--join', addresses[nodeId - 1] as string, '--peer-port', peerPort]
      return Tidelog.spawn({ dataDir: join(dir.path, 'node-4'), flags, httpPort: 0 })
    }
    const mustRefuse = async (nodeId: number, why: RegExp) => {
      await using refused = joinAt(nodeId)
      assert.equal((await refused.ended(60_000)).code, 78, refused.stderr)
      assert.match(refused.stderr, why)
    }

    await cluster.node(1).restart(todays)
    await mustRefuse(1, /nodes 2 and 3 run a release that cannot add nodes/)
    await mustRefuse(3, /node 3 runs a release that cannot add nodes/)
    await cluster.node(2).restart(todays)
    // Node 3 is passed over while it is down, and returns upgraded.
    await cluster.node(3).kill()
    await cluster.node(1).process.logs(/node 3 is down/)
    await using fourth = joinAt(1)
    await fourth.ready()
    await fourth.logs(/joined as node 4/)
    cluster.node(3).options = { ...cluster.node(3).options, ...todays }
    await cluster.node(3).start()
    const cli = new Cli(fourth.address)
    await cli.text(['cluster', 'health', '--wait', '1m'])
    assert.match(await cli.text(['consume', 'orders', '--from-beginning', '-n', '1']), /first/)
  })
})
