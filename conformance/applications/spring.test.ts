/** Spring Boot's `@RetryableTopic` creates its own topics, and pauses their partitions until a retry is due. It delivers at least once. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { ApplicationCluster } from './cluster.ts'
import { feedNumbers, numbersBelow } from './feed.ts'

function expectedOf(count: number): [topic: string, values: Set<string>][] {
  const { dead = [], done = [] } = Object.groupBy(numbersBelow(count), number => (number % 25 === 0 ? 'dead' : 'done'))
  return [
    ['done', new Set(done.map(number => `${number} from ${number % 5 === 0 ? 'in-retry-500' : 'in'}`))],
    ['in-retry-1000', new Set(dead.map(String))],
    ['in-dlt', new Set(dead.map(String))],
  ]
}

it('Spring handles, retries or dead-letters each record, although leaders move and a node is killed', async t => {
  await using site = await ApplicationCluster.start('spring', ['in', 'done'])
  await using feed = await feedNumbers(site)
  const read = (topic: string, count: number) => site.read(topic, values => new Set(values).size >= count)
  site.launch(
    'retries.RetryApplication',
    `--spring.kafka.bootstrap-servers=${site.cluster.address}`,
    '--spring.kafka.consumer.auto-offset-reset=earliest',
    '--logging.level.root=warn',
  )
  await site.disturb(t, 'done', () =>
    Promise.all(expectedOf(feed.steps + 1).map(([topic, { size }]) => read(topic, size))),
  )

  await feed.stop()
  for (const [topic, values] of expectedOf(feed.steps))
    assert.deepEqual(new Set(await read(topic, values.size)), values)
})
