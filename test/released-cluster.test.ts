/**
 * The promise to those who run a cluster: its data directories, its backups and its object store, as a release left them, open
 * with today's code. `test/released/write-cluster.ts` says what is in them.
 */
import assert from 'node:assert/strict'
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { type ClusterContents, clusterContentsOf, clusterIn, type Sample } from './released/cluster-contents.ts'
import { assertLevel13, assertLevel13Metadata, hasLevel13 } from './released/level-13.ts'
import { continueLevel14, hasLevel14, mergedTopics } from './released/level-14.ts'
import { assertJobs } from './released/queues.ts'
import { folderOf, releasesWith, soonAfter } from './released/releases.ts'
import { unpack } from './support/archive.ts'
import { Cli } from './support/cli.ts'
import type { Machines } from './support/machines.ts'
import { tempDir } from './support/temp-dir.ts'
import { TransactionalProducer } from './support/transactional-producer.ts'
import { eventually } from './support/waiting.ts'

const waitMs = 60_000
const admin = { user: 'admin', password: 'low water' }

/** Until leaders and coordinators have loaded, requests are refused, and a group may be missing from a list. */
async function assertHolds(cluster: Machines, check: (contents: ClusterContents) => void): Promise<void> {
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
async function goOn(cluster: Machines, contents: ClusterContents): Promise<void> {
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
}

function recorded(release: string, sample: Sample) {
  const path = join(folderOf(release), sample)
  const { leftAtMs, contents } = JSON.parse(readFileSync(`${path}.json`, 'utf8')) as {
    leftAtMs: number
    contents: ClusterContents
  }
  const unpacked = (dir: string) => {
    unpack(`${path}.tar.gz`, dir)
    return clusterIn(dir, sample, soonAfter(leftAtMs))
  }
  return { contents, unpacked }
}

for (const release of releasesWith('cluster')) {
  describe(`a cluster of release ${release}`, () => {
    const { contents, unpacked } = recorded(release, 'cluster')

    it('opens whole from its data directories, and goes on', async () => {
      await using dir = await tempDir()
      await using cluster = await unpacked(dir.path)
      await cluster.startAll()
      await assertHolds(cluster, now => assert.deepEqual(now, contents))
      await goOn(cluster, contents)
    })

    it('comes back whole from its backups, and goes on', async () => {
      await using dir = await tempDir()
      await using cluster = await unpacked(dir.path)
      for (const { nodeId, options } of cluster.nodes) {
        rmSync(options.dataDir, { recursive: true })
        const backup = join(dir.path, `backup-${nodeId}`)
        await new Cli('').text(['restore', backup, '--data-dir', options.dataDir, '--all-nodes'])
      }
      // The store has gone on since the backups were made.
      for (const node of cluster.nodes)
        node.options = { ...node.options, flags: [...(node.options.flags ?? []), '--accept-data-loss'] }
      await cluster.startAll()
      await assertHolds(cluster, now => assert.deepEqual(now, contents))
      await goOn(cluster, contents)
    })

    it('comes back from its object store with tiered topics, groups, users, ACLs and quotas', async () => {
      await using dir = await tempDir()
      await using cluster = await unpacked(dir.path)
      for (const { options } of cluster.nodes) rmSync(options.dataDir, { recursive: true })
      const first = cluster.node(1)
      first.options = { ...first.options, flags: [...(first.options.flags ?? []), '--restore', '--take-over'] }
      await cluster.startAll()
      // Only tiered topics have their records in the store; a group that read another topic is set back to its start.
      const stored = ({ topics, committed, groups: { billing }, ...rest }: ClusterContents) => ({
        ...rest,
        billing,
        topics: Object.entries(topics).map(([name, { id, configs, partitions }]) => ({
          id,
          configs,
          ...((name === 'tiered' || name in mergedTopics) && {
            batches: partitions[0]?.batches,
            committed: committed[name],
          }),
        })),
      })
      await assertHolds(cluster, now => assert.deepEqual(stored(now), stored(contents)))
      if (hasLevel13(contents)) await assertLevel13Metadata(first, admin)
    })
  })
}

for (const [sample, title] of [
  ['joined', 'a cluster with a joined node opens whole from its data directories'],
  ['stateless', 'a stateless cluster comes back whole from its object store'],
] as const) {
  for (const release of releasesWith(sample)) {
    it(`release ${release}: ${title}, and goes on`, async () => {
      const { contents, unpacked } = recorded(release, sample)
      await using dir = await tempDir()
      await using cluster = await unpacked(dir.path)
      await cluster.startAll()
      await assertHolds(cluster, now => assert.deepEqual(now, contents))
      await assertJobs(cluster.node(1).httpPort, admin, hasLevel13(contents) ? 'either' : 'lost')
      await goOn(cluster, contents)
    })
  }
}
