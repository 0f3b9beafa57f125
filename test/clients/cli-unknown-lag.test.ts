/** A sum over only some of a group's partitions would look like a small lag. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { startCluster } from '../../src/embed/cluster/cluster.ts'
import { Cli } from '../support/cli.ts'
import { eventually } from '../support/waiting.ts'

type Lagging = { lag: number | null }

it("`group info` gives no total lag while one of the group's partitions has no leader", async () => {
  await using cluster = await startCluster({ configs: { 'offsets.topic.num.partitions': '1' } })
  const all = new Cli(cluster.bootstrap)
  await all.text(['topic', 'create', 't', '--partitions', '3', '--replication-factor', '1'])
  for (const partition of [0, 1, 2]) await cluster.broker(1).produce('t', { value: 'x' }, { partition })
  await all.text(['group', 'seek', 'g', '--topic', 't', '--to-earliest', '--yes'])
  const lagsAt = async (cli: Cli) => {
    const group = (await cli.json(['group', 'info', 'g', '-o', 'json'])) as Lagging & { offsets: Lagging[] }
    return [group, ...group.offsets].map(({ lag }) => lag)
  }
  assert.deepEqual(await lagsAt(all), [3, 1, 1, 1])

  const lost = await cluster.writerOf('t', 0)
  await cluster.kill(lost)
  const survivor = new Cli(cluster.broker((lost % 3) + 1).bootstrap)
  const lags = await eventually(30_000, 'a partition without a leader', async () => {
    const lags = await lagsAt(survivor).catch(() => null)
    return lags?.[1] === null && lags
  })
  assert.deepEqual(lags, [null, null, 1, 1])
})
