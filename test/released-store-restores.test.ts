/** Today's code restores a cluster from the object store that a release left. */
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { describe, it } from 'node:test'
import { admin, assertHolds, recorded } from './released/cluster-checks.ts'
import type { ClusterContents } from './released/cluster-contents.ts'
import { assertLevel13Metadata, hasLevel13 } from './released/level-13.ts'
import { mergedTopics } from './released/level-14.ts'
import { releasesWith } from './released/releases.ts'
import { tempDir } from './support/temp-dir.ts'

for (const release of releasesWith('cluster')) {
  describe(`a cluster that release ${release} wrote`, () => {
    const { contents, unpacked } = recorded(release, 'cluster')

    it('is restored from its object store with tiered topics, groups, users, ACLs and quotas', async () => {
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
