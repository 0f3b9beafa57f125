/**
 * The promise to those who run a cluster: its data directories, or a stateless cluster's object store, as a release left them, open
 * with today's code. `test/released/write-cluster.ts` says what is in them.
 */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { admin, assertHolds, goOn, recorded } from './released/cluster-checks.ts'
import { hasLevel13 } from './released/level-13.ts'
import { assertJobs } from './released/queues.ts'
import { releasesWith } from './released/releases.ts'
import { tempDir } from './support/temp-dir.ts'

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
