/** The feature level at which a broker runs, on a new data directory and on those of the releases. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { floorLevel, releaseLevel } from '../src/base/feature-levels.ts'
import { folderOf, previousRelease } from './released/releases.ts'
import { unpack } from './support/archive.ts'
import { tempDir } from './support/temp-dir.ts'
import { Tidelog } from './support/tidelog.ts'

/** The level in the HTTP API, which `cluster info` and the console show, and in the metrics. */
async function levelsShown(dataDir: string) {
  await using tidelog = await Tidelog.start({ dataDir, httpPort: 0 })
  const get = (path: string) => fetch(`http://127.0.0.1:${tidelog.httpPort}${path}`)
  const { featureLevel } = (await (await get('/api/v1/cluster')).json()) as { featureLevel: number }
  const metric = /^tidelog_cluster_feature_level (\d+)$/m.exec(await (await get('/metrics')).text())
  return [featureLevel, Number(metric?.[1])]
}

it('a new broker starts at the level of this release', async () => {
  await using dir = await tempDir()
  assert.deepEqual(await levelsShown(dir.path), [releaseLevel, releaseLevel])
})

for (const release of ['cc061a2', previousRelease]) {
  it(`a broker on the data of release ${release} rises to the floor, and stays there at its next start`, async () => {
    await using dir = await tempDir()
    unpack(join(folderOf(release), 'killed.tar.gz'), dir.path)
    for (let start = 0; start < 2; start++) assert.deepEqual(await levelsShown(dir.path), [floorLevel, floorLevel])
  })
}
