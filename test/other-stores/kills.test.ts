/** A short kill test of stateless nodes on each server: a frozen node is fenced, and in the end all start from the store. */
import { it } from 'node:test'
import { killStatelessNodes, seed } from '../kills/stateless-run.ts'
import { otherStores, startServer } from '../support/other-stores.ts'
import { tempDir } from '../support/temp-dir.ts'
import { skipWithout } from '../support/tools.ts'

const faults = ['one is frozen while the wiped others restart the cluster']

for (const { name, Kind, program } of otherStores) {
  it(`stateless nodes on ${name} lose and duplicate nothing (KILLS_SEED=${seed})`, {
    skip: skipWithout(program, 'kcat'),
  }, async test => {
    await using dir = await tempDir()
    await using server = await startServer(Kind, dir.path)
    await killStatelessNodes(test, server, faults, faults.length)
  })
}
