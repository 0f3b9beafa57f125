/** Like `released-cluster.test.ts`, for the clusters that a node joined later. */
import { it } from 'node:test'
import { assertOpens } from '../released/cluster-checks.ts'
import { releasesWith } from '../released/releases.ts'

for (const release of releasesWith('joined')) {
  it(`a cluster that release ${release} wrote and a node joined later starts with all its data, and keeps working`, () =>
    assertOpens(release, 'joined'))
}
