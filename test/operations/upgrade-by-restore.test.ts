/** Today's code restores a cluster from the backups that a release left. */
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { assertHolds, goOn, recorded } from '../released/cluster-checks.ts'
import { releasesWith } from '../released/releases.ts'
import { Cli } from '../support/cli.ts'
import { tempDir } from '../support/temp-dir.ts'

for (const release of releasesWith('cluster')) {
  describe(`a cluster that release ${release} wrote`, () => {
    const { contents, unpacked } = recorded(release, 'cluster')

    it('is restored completely from its backups, and keeps working', async () => {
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
  })
}
