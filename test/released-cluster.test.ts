/**
 * The promise to those who run a cluster: its data directories, as a release left them, open with today's code.
 * `test/released/write-cluster.ts` says what is in them.
 */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { assertHolds, assertOpensWithJobs, goOn, recorded } from './released/cluster-checks.ts'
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

for (const release of releasesWith('joined')) {
  it(`release ${release}: a cluster with a joined node opens whole from its data directories, and goes on`, () =>
    assertOpensWithJobs(release, 'joined'))
}
