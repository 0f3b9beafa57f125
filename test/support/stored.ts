/** What tests of lost disks have in common: clients, what lies in the store, and what nodes say of themselves. */
import assert from 'node:assert/strict'
import { setTimeout } from 'node:timers/promises'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import type { Topic } from '../../src/cluster/state/topics.ts'
import { newestMetadata } from '../../src/objects/cluster-kinds.ts'
import { clustersIn } from '../../src/objects/metadata-folder.ts'
import { openStore } from '../../src/platform/store/open.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { ask } from './http.ts'
import { KafkaClient } from './kafka-client.ts'
import { kcat, withoutKcat } from './kcat.ts'
import { s3Environment } from './s3-server.ts'
import { Tidelog, type TidelogOptions } from './tidelog.ts'
import { eventually } from './waiting.ts'

/** Any process, by its doors. */
interface Doors {
  readonly port: number
  readonly httpPort: number
}

export const quick = {
  'log.retention.check.interval.ms': 100,
  'remote.log.manager.task.interval.ms': 50,
  'tidelog.store.roll.ms': 300,
  'tidelog.store.metadata.ms': 100,
  'offsets.topic.num.partitions': 2,
  'group.initial.rebalance.delay.ms': 0,
}

export const clientOf = (tidelog: Doors) =>
  new Kafka({ brokers: [`127.0.0.1:${tidelog.port}`], clientId: 'restore-test', logLevel: logLevel.NOTHING })

export async function send(tidelog: Doors, topic: string, values: readonly string[], partition = 0): Promise<void> {
  const producer = clientOf(tidelog).producer({ createPartitioner: Partitioners.DefaultPartitioner })
  await producer.connect()
  await producer.send({ topic, messages: values.map(value => ({ value, partition })) })
  await producer.disconnect()
}

/** One record by kafkajs or kcat, whose turn it is; by kafkajs where there is no kcat. */
export async function sendByTurns(tidelog: Doors, topic: string, turn: number, value: string): Promise<void> {
  if (turn % 2 === 0 || withoutKcat !== false) return await send(tidelog, topic, [value])
  const args = ['-P', '-t', topic, '-p', '0']
  const { code, stderr } = await kcat(`127.0.0.1:${tidelog.port}`, args, { input: value })
  assert.equal(code, 0, stderr)
}

/** Of the first partition. */
export async function leaderEpochOf(tidelog: Doors, topic: string): Promise<number> {
  await using client = await KafkaClient.connect(tidelog.port)
  const { topics } = await client.call(apis.metadata, 9, { topics: [{ name: topic }] })
  return topics[0]?.partitions[0]?.leaderEpoch ?? -1
}

/** As a program does that keeps its own members. */
export async function commit(
  tidelog: Doors,
  groupId: string,
  topic: string,
  offsets: readonly number[],
): Promise<void> {
  await using client = await KafkaClient.connect(tidelog.port)
  const partitions = offsets.map((committedOffset, partitionIndex) => {
    return { partitionIndex, committedOffset, committedMetadata: null }
  })
  await eventually(30_000, `the commit of ${groupId}`, async () => {
    await client.call(apis.findCoordinator, 3, { key: groupId, keyType: 0 })
    const asked = { groupId, memberId: '', topics: [{ name: topic, partitions }] }
    const { topics } = await client.call(apis.offsetCommit, 8, asked)
    return topics[0]?.partitions.every(({ errorCode }) => errorCode === 0)
  })
}

/** Everything that a group gets until it has `count` records: `partition:value`. */
export async function readAs(tidelog: Doors, groupId: string, topic: string, count: number): Promise<string[]> {
  const consumer = clientOf(tidelog).consumer({ groupId, maxWaitTimeInMs: 50 })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  const seen: string[] = []
  await consumer.run({
    eachMessage: async ({ partition, message }) => {
      seen.push(`${partition}:${message.value}`)
    },
  })
  await eventually(30_000, `${count} records for ${groupId}`, () => seen.length >= count)
  await consumer.stop()
  await consumer.disconnect()
  return seen.sort()
}

/** The topics of the newest snapshot in the store, and of the log that follows it. */
async function copiedTopics(folder: string): Promise<readonly Topic[]> {
  const store = await openStore(folder, s3Environment)
  assert.ok(store)
  try {
    const [clusterId = ''] = await clustersIn(store)
    return [...((await newestMetadata(store, clusterId))?.topics.values() ?? [])]
  } finally {
    await store.close()
  }
}

/** Until a copy in the store says that it has everything of these topics: so many records in each. */
export async function whenStored(folder: string, wanted: Readonly<Record<string, number>>): Promise<void> {
  await eventually(30_000, 'the upload of everything', async () => {
    const topics = await copiedTopics(folder)
    return Object.entries(wanted).every(([name, count]) => {
      const partitions = topics.find(topic => topic.name === name)?.partitions ?? []
      const ends = partitions.map(
        ({ chain }) => chain.findLast(({ archive }) => archive.length > 0)?.archive.at(-1)?.end,
      )
      return partitions.length > 0 && ends.reduce((sum: number, end) => sum + (end ?? 0), 0) >= count
    })
  })
}

/** What a start says that ends at once. */
export async function refusal(options: TidelogOptions, code = 78): Promise<string> {
  await using tidelog = Tidelog.spawn(options)
  const exit = await tidelog.ended()
  assert.equal(exit.code, code, tidelog.stderr)
  return tidelog.stderr
}

interface Readiness {
  readonly status: string
  readonly reasons?: readonly { readonly code: string; readonly message: string }[]
}

const readiness = async (tidelog: Doors) => JSON.parse((await ask(tidelog.httpPort, '/readyz')).text) as Readiness

/** And has looked into its store. */
export async function whenReady(tidelog: Doors): Promise<void> {
  await setTimeout(500)
  assert.deepEqual(await readiness(tidelog), { status: 'ready' })
}

export const whyNotReady = (tidelog: Doors) =>
  eventually(30_000, 'a reason', async () => {
    const [reason] = (await readiness(tidelog)).reasons ?? []
    return reason === undefined ? null : `${reason.code}: ${reason.message}`
  })
