/** Today's code restores a cluster from the set, or the backup of its store, that a release wrote. */
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { assertHolds, goOn, recorded } from './released/cluster-checks.ts'
import type { ClusterContents } from './released/cluster-contents.ts'
import { releasesWith } from './released/releases.ts'
import { Cli } from './support/cli.ts'
import type { Machines } from './support/machines.ts'
import { tempDir } from './support/temp-dir.ts'

// Releases have written sets and backups of a store since they have the sample `backup`.
for (const release of releasesWith('backup')) {
  describe(`a cluster that release ${release} backed up`, () => {
    it('is restored completely from its set, and keeps working', async () => {
      const { contents, unpacked } = recorded(release, 'cluster')
      await using dir = await tempDir()
      await using cluster = await unpacked(dir.path)
      await restoreSet(cluster, dir.path)
      await assertHolds(cluster, now => assert.deepEqual(now, contents))
      await goOn(cluster, contents)
    })

    it('is restored from a set with a node that had joined, except for its diskless topic', async () => {
      const { contents, unpacked } = recorded(release, 'joined')
      await using dir = await tempDir()
      await using cluster = await unpacked(dir.path)
      // After a restore, each node has its id and a list of all nodes.
      const peers = `${cluster.node(1).options.flags?.[3]},4@${cluster.node(4).options.flags?.[5]}`
      for (const node of cluster.nodes) {
        const flags = ['--node-id', `${node.nodeId}`, '--peers', peers, '--store', join(dir.path, 'store')]
        node.options = { ...node.options, flags }
      }
      await restoreSet(cluster, dir.path)
      const onDisks = ({ topics, committed, groups: { readers }, users, acls, quotas }: ClusterContents) => ({
        topics: { ...topics, diskless: null },
        committed: { ...committed, diskless: null },
        readers,
        users,
        acls,
        quotas,
      })
      await assertHolds(cluster, now => assert.deepEqual(onDisks(now), onDisks(contents)))
    })

    it('is restored from the backup of its store if it is stateless', async () => {
      const { contents, unpacked } = recorded(release, 'stateless')
      await using dir = await tempDir()
      await using cluster = await unpacked(dir.path)
      const store = join(dir.path, 'store')
      rmSync(store, { recursive: true })
      await new Cli('').text(['restore', join(dir.path, 'store-backup'), '--store', store])
      await cluster.startAll()
      await assertHolds(cluster, now => assert.deepEqual(now, contents))
    })
  })
}

async function restoreSet(cluster: Machines, dir: string): Promise<void> {
  for (const node of cluster.nodes) {
    const { dataDir, flags = [] } = node.options
    rmSync(dataDir, { recursive: true })
    const part = ['--node-id', `${node.nodeId}`, '--data-dir', dataDir, '--all-nodes']
    await new Cli('').text(['restore', join(dir, 'sets'), ...part])
    // The store has gone on since the set was made.
    node.options = { ...node.options, flags: [...flags, '--accept-data-loss'] }
  }
  await cluster.startAll()
}
