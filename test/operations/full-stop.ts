/**
 * Each recorded cluster starts with today's code while one of its nodes stays down, and takes that node back later.
 * `test/released-cluster.test.ts` and `test/released-stateless.test.ts` start all nodes at once.
 */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { assertHolds, goOn, recorded } from '../released/cluster-checks.ts'
import type { Sample } from '../released/cluster-contents.ts'
import { releasesWith } from '../released/releases.ts'
import { tempDir } from '../support/temp-dir.ts'

/** Each sample has a test file of its own, because a file has a time limit. */
export function describeFullStop(sample: Sample): void {
  describe(`after a full stop, the sample \`${sample}\``, () => {
    for (const release of releasesWith(sample))
      it(`of release ${release} has all its data without node 3, and keeps working when that returns`, async () => {
        const { contents, unpacked } = recorded(release, sample)
        await using dir = await tempDir()
        await using cluster = await unpacked(dir.path)
        const late = cluster.node(3)
        await Promise.all(cluster.nodes.filter(node => node !== late).map(node => node.start()))
        await assertHolds(cluster, now => assert.deepEqual(now, contents))
        await late.start()
        await goOn(cluster, contents)
      })
  })
}
