/** Unpacks a recorded cluster, and checks its contents and that it takes new work. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { unpack } from '../support/archive.ts'
import type { Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { TransactionalProducer } from '../support/transactional-producer.ts'
import { eventually } from '../support/waiting.ts'
import { type ClusterContents, clusterContentsOf, clusterIn, type Sample } from './cluster-contents.ts'
import { assertLevel13, hasLevel13 } from './level-13.ts'
import { continueLevel14, hasLevel14 } from './level-14.ts'
import { continueLevel15, hasLevel15 } from './level-15.ts'
import { addRow, assertLevel16, hasLevel16 } from './level-16.ts'
import { assertSubnetAcl, continueLevel17, hasLevel17 } from './level-17.ts'
import { assertJobs } from './queues.ts'
import { describedSample, folderOf, soonAfter } from './releases.ts'

const waitMs = 60_000
export const admin = { user: 'admin', password: 'low water' }

/** Until leaders and coordinators have loaded, requests are refused, and a group may be missing from a list. */
export async function assertHolds(cluster: Machines, check: (contents: ClusterContents) => void): Promise<void> {
  let failure: unknown
  const holds = () =>
    clusterContentsOf(cluster)
      .then(check)
      .then(
        () => true,
        error => {
          failure = error
          return false
        },
      )
  await eventually(waitMs, 'the contents of the release', holds, 200).catch(() => Promise.reject(failure))
}

/** The transaction that the release left open is aborted when its producer comes back, and the next one commits. */
export async function goOn(cluster: Machines, contents: ClusterContents): Promise<void> {
  await using producer = await TransactionalProducer.open({
    brokers: cluster.address.split(','),
    transactionalId: 'left-open',
    topic: 'open',
    version: 2,
    timeoutMs: 60_000,
  })
  // The brokers' clocks show the day of the release, and would refuse today's time as lying in the future.
  await producer.send(0, 'by a later release', 1_700_000_000_000)
  await producer.end(true)
  await assertHolds(cluster, ({ committed: { open } }) => assert.deepEqual(open, ['committed', 'by a later release']))
  const headers = { authorization: `Basic ${btoa('admin:low water')}` }
  let health = ''
  const isHealthy = async () => {
    health = await (await fetch(`http://127.0.0.1:${cluster.node(1).httpPort}/api/v1/cluster`, { headers })).text()
    return (JSON.parse(health) as { status?: string }).status === 'healthy'
  }
  await eventually(waitMs, 'health', isHealthy).catch(() => assert.fail(`asked with the release's password: ${health}`))
  if (hasLevel13(contents)) await assertLevel13(cluster.node(1), admin)
  if (hasLevel14(contents)) await continueLevel14(cluster.node(1).httpPort, admin)
  if (hasLevel15(contents)) await continueLevel15(cluster.node(1).httpPort, admin)
  if (hasLevel16(contents))
    await Promise.all([assertLevel16(cluster.node(1).httpPort, admin), addRow(cluster, 3, admin)])
  if (hasLevel17(contents))
    await Promise.all([continueLevel17(cluster.node(1).httpPort, admin), assertSubnetAcl(cluster.node(1))])
}

export function recorded(release: string, sample: Sample) {
  const { leftAtMs, contents } = describedSample<ClusterContents>(release, sample)
  const unpacked = (dir: string) => {
    unpack(join(folderOf(release), `${sample}.tar.gz`), dir)
    return clusterIn(dir, sample, soonAfter(leftAtMs))
  }
  return { contents, unpacked }
}

export async function assertOpens(release: string, sample: Sample): Promise<void> {
  const { contents, unpacked } = recorded(release, sample)
  await using dir = await tempDir()
  await using cluster = await unpacked(dir.path)
  await cluster.startAll()
  await assertHolds(cluster, now => assert.deepEqual(now, contents))
  if (sample !== 'cluster') await assertJobs(cluster.node(1).httpPort, admin, hasLevel13(contents) ? 'either' : 'lost')
  await goOn(cluster, contents)
}
