/** A broker in 256 MiB with the transactional ids of a week of Flink, or a group for each serverless call. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { apis } from '../../src/wire/api-keys.ts'
import { builtPackage } from '../support/built-package.ts'
import { Cli } from '../support/cli.ts'
import { ask, json } from '../support/http.ts'
import { makeIdleEntries, topic } from '../support/idle-entries.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { MemoryGroup } from '../support/memory-group.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog, type TidelogOptions } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const mib = 1 << 20
const waitMs = 180_000
/** The `bin/tidelog` of an earlier release, to fill the directory with. */
const { FILL_WITH } = process.env
const pages = ['/metrics', '/api/v1/groups', '/api/v1/summaries/groups?sort=-lag', '/api/v1/summaries/topics']

/** Null during a load. */
async function countListed({ port }: Tidelog): Promise<number | null> {
  await using client = await KafkaClient.connect(port)
  const ids = await client.call(apis.listTransactions, 0, { stateFilters: [], producerIdFilters: [] })
  const { groups, errorCode } = await client.call(apis.listGroups, 5, {})
  return errorCode === 0 && ids.errorCode === 0 ? groups.length + ids.transactionStates.length : null
}

for (const [kind, count, what] of [
  ['id', 250_000, 'transactional ids'],
  ['simple', 100_000, 'groups'],
] as const) {
  it(`a broker with 256 MiB of memory loads, lists and expires ${count} ${what}, and limits new ones`, async t => {
    await using group = MemoryGroup.make(256 * mib)
    if (group === null) return t.skip('needs the right to make a memory cgroup')
    await using dir = await tempDir()
    await using built = await builtPackage()
    const options = { program: join(built.path, 'bin', 'tidelog.cjs'), dataDir: dir.path, httpPort: 0 }
    const inContainer = async (more: Partial<TidelogOptions>, work: (tidelog: Tidelog) => Promise<void>) => {
      await using tidelog = await Tidelog.start({ ...options, under: [...group.under, process.execPath], ...more })
      await Promise.race([work(tidelog), tidelog.exited.then(() => assert.fail(`${group.kills} kills for memory`))])
    }

    await using unlimited = await Tidelog.start({ dataDir: dir.path, ...(FILL_WITH ? { program: FILL_WITH } : {}) })
    await new Cli(unlimited.address).text(['topic', 'create', topic])
    assert.deepEqual(await makeIdleEntries(unlimited.port, kind, 0, count), { made: count, error: 'NONE' })
    await unlimited.kill()

    await inContainer({}, async tidelog => {
      assert.equal(await eventually(waitMs, 'the load', () => countListed(tidelog)), count)
      const { made, error } = await makeIdleEntries(tidelog.port, kind, count, 2 * count)
      assert.equal(error, 'POLICY_VIOLATION')
      const cli = new Cli(tidelog.address)
      assert.match(
        await cli.text(['cluster', 'health']),
        new RegExp(`has ${count + made} ${what}, .* refuse[sd] new ones`),
      )
      assert.equal((await makeIdleEntries(tidelog.port, kind, 0, 5_000)).error, 'NONE')
      await cli.text(`bench producer --topic ${topic} --records 150000 --size 1000 --batch-records 900`.split(' '))
      for (const listed of await Promise.all(Array.from({ length: 8 }, () => countListed(tidelog))))
        assert.equal(listed, count + made)
      for (const path of pages) assert.equal((await ask(tidelog.httpPort, path)).status, 200, path)
      if (kind === 'id') return
      await using client = await KafkaClient.connect(tidelog.port)
      const end = await client.listOffset(topic, 0, -1)
      const lastPage = `/api/v1/summaries/groups?sort=-lag&skip=${count - 1}`
      const { groups, ...rest } = await json<{ groups: { lag: number }[] }>(tidelog.httpPort, lastPage)
      assert.deepEqual([groups.map(({ lag }) => lag), rest], [[end - (count - 1)], { total: count, complete: false }])
    })

    const clock = join(import.meta.dirname, '..', 'support', 'shifted-clock.cjs')
    const env = { NODE_OPTIONS: `--require=${clock}`, CLOCK_AHEAD_MS: String(8 * 86_400_000) }
    await inContainer({ env }, async tidelog => {
      await eventually(waitMs, 'the expiry', async () => (await countListed(tidelog)) === 0, 1_000)
      assert.equal((await makeIdleEntries(tidelog.port, kind, 0, 5_000)).error, 'NONE')
    })
  })
}
