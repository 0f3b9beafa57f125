/** A cluster that uses the features of its release keeps their data through a rolling upgrade and downgrade. */
import { it } from 'node:test'
import { clusterIn, type Sample } from '../released/cluster-contents.ts'
import { assertLevel13, leaveLevel13, tenantCommands } from '../released/level-13.ts'
import {
  assertLevel14,
  assertMergedSegments,
  continueLevel14,
  leaveLevel14,
  leaveMergedSegments,
} from '../released/level-14.ts'
import { assertLevel15, continueLevel15, leaveLevel15 } from '../released/level-15.ts'
import { addRow, assertLevel16, leaveLevel16, leaveTable } from '../released/level-16.ts'
import { assertSubnetAcl, continueLevel17, leaveLevel17, subnetCommand } from '../released/level-17.ts'
import { assertJobs, leaveJobs } from '../released/queues.ts'
import { previousRelease } from '../released/releases.ts'
import { Cli } from '../support/cli.ts'
import { isHistoryMissing, programOf } from '../support/released-program.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Program } from './program.ts'
import { administrator as admin, restart, todays } from './rolling-restart.ts'

/** Each sample has a test file of its own, because a file has a time limit. */
export function testRollingUpgrade(sample: Sample): void {
  const title = `the previous release's sample \`${sample}\` is upgraded and downgraded with its data, and no client gets an error`
  it(title, { skip: isHistoryMissing(previousRelease) }, async test => {
    await using source = await tempDir()
    await using dir = await tempDir()
    const earlier = { program: programOf(previousRelease, source.path), under: [process.execPath] }
    await using cluster = await clusterIn(dir.path, sample)
    for (const node of cluster.nodes) node.options = { ...node.options, ...earlier }
    await cluster.startAll()
    const cli = new Cli(cluster.address)
    await cli.text(['cluster', 'health', '--wait', '1m'])
    await leaveJobs(cluster.node(1).httpPort)
    await leaveLevel14(cluster.node(1).httpPort)
    await leaveLevel15(cluster.node(1).httpPort)
    await leaveLevel16(cluster.node(1), { hasTable: true }).then(() => leaveTable(cluster))
    await leaveLevel17(cluster.node(1), { hasTable: true })
    // Only `cluster` rolls segments often enough for merges.
    if (sample === 'cluster') await leaveMergedSegments(cluster)
    await leaveLevel13(cluster.node(1), earlier)
    for (const words of ['user add admin', ...tenantCommands]) await cli.text(words.split(' '), admin.password)
    await cli.text(subnetCommand.split(' '))
    await cli.text(['topic', 'create', 'orders', '--partitions', '4'])
    const config = { brokers: cluster.address.split(',') }
    await using service = await Program.start({ config, topic: 'orders', group: 'billing', processed: new Set() })
    let rows = 2

    for (const options of [todays, earlier])
      for (const node of cluster.nodes) {
        await restart(node, options, service, admin)
        await assertLevel13(node, admin)
        await assertLevel14(node.httpPort, admin)
        await assertLevel15(node.httpPort, admin)
        await addRow(cluster, ++rows, admin)
        await assertSubnetAcl(node)
        if (sample === 'cluster') await assertMergedSegments(cluster)
      }
    await continueLevel14(cluster.node(1).httpPort, admin)
    await continueLevel15(cluster.node(1).httpPort, admin)
    await assertLevel16(cluster.node(1).httpPort, admin)
    await continueLevel17(cluster.node(1).httpPort, admin)
    await assertJobs(cluster.node(1).httpPort, admin, 'either')
    test.diagnostic(`${await service.stop()} records written and read`)
  })
}
