/** For tests that follow the advice of a message. They use the Kafka protocol where the command line would only cost another process. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { Cli } from './cli.ts'
import { json } from './http.ts'
import { KafkaClient } from './kafka-client.ts'
import { cliAt, waitMs } from './stateless-site.ts'
import { pathsIn } from './temp-dir.ts'
import type { Tidelog } from './tidelog.ts'
import { eventually } from './waiting.ts'

export const accept = '--accept-data-loss'
export const small = { 'tidelog.journal.bytes': 16 << 20 }
/** For commands that need no broker. */
export const offline = new Cli('')

/** The last line of a start that is refused. */
export async function lastWords(node: Tidelog): Promise<string> {
  assert.ok([70, 78].includes((await node.ended(waitMs)).code ?? 0), node.stderr)
  return node.stderr.trimEnd().split('\n').at(-1) ?? ''
}

/** A topic with one partition. */
export async function create(node: Tidelog, topic: string, segmentRecords = 1000, replicas?: readonly number[]) {
  await using client = await KafkaClient.connect(node.port)
  await client.createTopic(topic, 1, { 'tidelog.segment.records': segmentRecords }, replicas)
}

/** The node must lead the partition, or be about to. */
export async function append(node: Tidelog, topic: string, value: string): Promise<void> {
  await using client = await KafkaClient.connect(node.port)
  const batch = buildBatch([{ value }])
  await eventually(waitMs, `${value} in ${topic}`, async () => (await client.produce(topic, 0, batch)).error === 'NONE')
}

/** Until so many sealed segments are in their files, and need the journal no more. */
export async function untilFlushed(dataDir: string, count = 1): Promise<void> {
  const seals = () => pathsIn(join(dataDir, 'topics')).filter(name => name.endsWith('.seal'))
  await eventually(waitMs, 'a seal file', () => seals().length >= count)
}

export interface Report {
  readonly status: string
  readonly problems: readonly { readonly code: string; readonly message: string }[]
  readonly notes: readonly { readonly code: string; readonly message: string }[]
}

/** The first health report that is as wanted. */
export async function reportOf(node: Tidelog, isWanted: (report: Report) => boolean): Promise<Report> {
  let last: Report | undefined
  const check = async () => {
    last = await json<Report>(node.httpPort, '/api/v1/cluster')
    return isWanted(last) && last
  }
  return eventually(waitMs, 'the health report', check, 100).catch(error => {
    throw new Error(`${error.message}: ${JSON.stringify([last?.problems, last?.notes])}`)
  })
}

export const untilHealthy = (node: Tidelog) => reportOf(node, ({ status }) => status === 'healthy')

export async function healthyValues(node: Tidelog, topic = 'orders'): Promise<string[]> {
  await untilHealthy(node)
  return (await cliAt(node).text(['consume', topic])).split('\n').slice(0, -1)
}
