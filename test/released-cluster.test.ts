/**
 * The promise to those who run a cluster: its data directories, as a release left them, open with today's code.
 * `test/released/write-cluster.ts` says what is in them.
 */
import { describe, it } from 'node:test'
import { assertOpens } from './released/cluster-checks.ts'
import { releasesWith } from './released/releases.ts'

for (const release of releasesWith('cluster')) {
  describe(`a cluster that release ${release} wrote`, () => {
    it('starts under the current code with all its data, and keeps working', () => assertOpens(release, 'cluster'))
  })
}
