/** The first start of this release, where the command that raises the feature level has no room or no quorum. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { assertHolds, recorded } from '../released/cluster-checks.ts'
import { contentsOf } from '../released/contents.ts'
import { describedSample, folderOf, previousRelease, soonAfter } from '../released/releases.ts'
import { unpack } from '../support/archive.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { smallDisk, withoutSmallDisk } from '../support/small-disk.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

for (const release of ['cc061a2', previousRelease])
  for (const sample of ['stopped', 'killed'])
    it(`a broker serves the ${sample} directory of ${release} from a full disk`, {
      skip: withoutSmallDisk,
    }, async () => {
      const { leftAtMs, contents } = describedSample(release, sample)
      await using disk = await smallDisk(96 << 20)
      const dataDir = join(disk.path, 'data')
      unpack(join(folderOf(release), `${sample}.tar.gz`), dataDir)
      await disk.fill()
      const set = { 'tidelog.journal.bytes': 16 << 20 }
      await using tidelog = await Tidelog.start({ dataDir, set, env: soonAfter(leftAtMs) })
      await using client = await KafkaClient.connect(tidelog.port)
      assert.deepEqual(await contentsOf(client), contents)
    })

for (const release of ['c701309', previousRelease])
  it(`cluster recover continues with the only node that is left of a cluster of ${release}`, async () => {
    const { contents, unpacked } = recorded(release, 'cluster')
    await using dir = await tempDir()
    await using cluster = await unpacked(dir.path)
    const survivor = cluster.node(1).spawn()
    await survivor.logs(/cluster recover/, 60_000)
    const cli = new Cli(`127.0.0.1:${cluster.node(1).port}`)
    await cli.text(['cluster', 'recover', '--accept-data-loss'])
    await survivor.ready()
    for (const node of cluster.nodes.slice(1)) await rm(node.options.dataDir, { recursive: true })
    await Promise.all(cluster.nodes.slice(1).map(node => node.start()))
    await assertHolds(cluster, now => assert.deepEqual(now, contents))
  })
