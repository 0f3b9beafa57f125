/**
 * A share group's stored number of partitions, a config of Kafka 4.4, a table's history and an ACL for a subnet: how a release leaves
 * them, and what a later one must find. The table of `level-16.ts` has the columns of level 17 if such a release began it.
 */
import assert from 'node:assert/strict'
import { type ConnectOptions, connect } from '../../src/queue.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import type { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'
import type { Contents } from './contents.ts'
import { validatedTopic } from './level-16.ts'

type Broker = Pick<Tidelog, 'port' | 'httpPort'>

const waitMs = 60_000
const topic = 'growing'
const subnet = '127.0.0.0/8'

/** An ACL needs a broker that has users. */
export const subnetCommand = `acl add admin describe --topic ${topic} --host ${subnet}`

export const hasLevel17 = ({ topics }: Pick<Contents, 'topics'>) => topic in topics

/** Call it after `leaveLevel16`, and before the broker has users. */
export async function leaveLevel17({ port, httpPort }: Broker, { hasTable }: { hasTable: boolean }): Promise<void> {
  const run = (words: string) => new Cli(`127.0.0.1:${port}`).text(words.split(' '))
  if (hasTable) await run(`topic config ${validatedTopic} --add-config tidelog.table.history.ms=86400000`)
  await using client = await KafkaClient.connect(port)
  await client.createTopic(topic, 1, { 'retention.ms': -1, 'max.decompressed.message.bytes': 1 << 20 })
  await run(`group config ${topic} --add-config share.auto.offset.reset=latest`)
  await run(`produce ${topic} -v "skipped"`)
  {
    await using connection = connect(`http://127.0.0.1:${httpPort}`)
    const queue = await connection.queue<string>(topic)
    await eventually(waitMs, 'the start of the group', async () => {
      assert.deepEqual(await queue.take({ waitMs: 100 }), [])
      return (await queue.info()).hasBegun
    })
  }
  const topics = [{ name: topic, count: 2, assignments: null }]
  await client.call(apis.createPartitions, 3, { topics, timeoutMs: waitMs, validateOnly: false })
  await run(`produce ${topic} -p 1 -v "added"`)
}

/** The group starts at `latest`, so only its stored number of partitions makes it read the added one from the start. */
export async function continueLevel17(httpPort: number, user?: ConnectOptions): Promise<void> {
  await using connection = connect(`http://127.0.0.1:${httpPort}`, user)
  const jobs = await (await connection.queue<string>(topic)).take({ max: 10, waitMs })
  assert.deepEqual(
    jobs.map(({ value }) => value),
    ['added'],
  )
}

/** A subnet that has lost its mark of level 17 is listed as ineffective. */
export async function assertSubnetAcl({ port }: Broker): Promise<void> {
  const list = (...flags: string[]) => new Cli(`127.0.0.1:${port}`).text(['acl', 'ls', '--host', subnet, ...flags])
  assert.match(await list(), new RegExp(topic))
  assert.doesNotMatch(await list('--ineffective'), new RegExp(topic))
}
