/** The requests that several probes send. */
import assert from 'node:assert/strict'
import type { Rope } from '../../src/base/rope.ts'
import { type Api, apis } from '../../src/wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../src/wire/exchange.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import type { Body, Draft } from '../../src/wire/messages/schema.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { eventually } from '../../test/support/waiting.ts'
import { stepMsMax } from './probe.ts'

const topicsPerRequest = 50
/** The timeout that clients give a large request. */
export const timeoutMs = 60_000

export const range = (length: number) => Array.from({ length }, (_, n) => n)
/** Returns unsorted names, because alphabetical order would hide the cost of sorting them. */
export const names = (prefix: string, count: number) => range(count).map(n => `${prefix}-${(n * 7919) % 1000}.${n}`)
export const chunks = <T>(all: readonly T[], each: number) =>
  range(Math.ceil(all.length / each)).map(n => all.slice(n * each, (n + 1) * each))

/** Unlike the client's own `call`, it has no time limit, and leaves the response encoded. */
export function send<A extends Api>(
  client: KafkaClient,
  api: A,
  version: number,
  body: Draft<A['request']>,
): Promise<Rope> {
  client.write(encodeRequest(api, version, { correlationId: 0, clientId: 'large' }, body))
  return client.expectAnswer(0)
}

export async function call<A extends Api>(
  client: KafkaClient,
  api: A,
  version: number,
  body: Draft<A['request']>,
): Promise<Body<A['response']>> {
  return decodeResponse(api, version, await send(client, api, version, body)).body
}

export function assertNoErrors(results: readonly { readonly errorCode: number }[]): void {
  const failed = results.filter(({ errorCode }) => errorCode !== 0)
  assert.ok(
    failed.length === 0,
    `${failed.length} of ${results.length} got ${kafkaErrorName(failed[0]?.errorCode ?? 0)}`,
  )
}

/** Runs `work` for `lanes` items at a time, and passes each call the number of its lane. */
export async function inLanes<T>(all: readonly T[], lanes: number, work: (item: T, lane: number) => Promise<unknown>) {
  const left = all.values()
  await Promise.all(
    range(lanes).map(async lane => {
      for (const item of left) await work(item, lane)
    }),
  )
}

export function newTopics(
  all: readonly string[],
  numPartitions = 1,
  replicationFactor = 1,
  set: Readonly<Record<string, string>> = {},
) {
  const configs = Object.entries(set).map(([name, value]) => ({ name, value }))
  return all.map(name => ({ name, numPartitions, replicationFactor, assignments: [], configs }))
}

/** Creates the topics with retries: an overloaded cluster times out, and a new one may lack its feature level. */
export async function ensureTopics(port: number, all: ReturnType<typeof newTopics>): Promise<void> {
  for (const topics of chunks(all, topicsPerRequest)) {
    let refusal: unknown
    const exist = async () => {
      await using client = await KafkaClient.connect(port)
      const response = await client.call(apis.createTopics, 7, { topics, timeoutMs })
      const refused = response.topics.find(({ errorCode }) => !/^NONE|ALREADY_EXISTS/.test(kafkaErrorName(errorCode)))
      refusal = refused?.errorMessage
      return refused === undefined
    }
    await eventually(stepMsMax, 'new topics', () => exist().catch(() => false), 500).catch(() => {
      throw new Error(`${topics[0]?.name} was not created: ${refusal}`)
    })
  }
}
