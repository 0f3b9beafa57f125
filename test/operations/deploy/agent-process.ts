/** What an agent (`agent.ts`) does on its host. Arguments and results travel as JSON. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import * as http from 'node:http'
import * as https from 'node:https'
import { connect, createServer } from 'node:net'
import { pipeline } from 'node:stream'
import { inspect } from 'node:util'
import { Kafka, type KafkaConfig, logLevel } from 'kafkajs'
import { connect as connectQueues } from '../../../src/queue.ts'
import { eventually } from '../../support/waiting.ts'
import { Program } from '../program.ts'

const topic = 'orders'
const responseMsMax = 10_000
const readMsMax = 60_000

/** One application, by the name that the test gives it. All of them are in the group `billing`. */
const programs = new Map<string, Program>()
const processed = new Set<string>()
let readings = 0
const programOf = (name: string) => programs.get(name) ?? assert.fail(`there is no program ${name}`)

const actions = {
  /** The status of a GET; 0 without a response. */
  get(url: string, options: Pick<https.RequestOptions, 'ca' | 'auth' | 'rejectUnauthorized'> = {}): Promise<number> {
    const { get } = url.startsWith('https:') ? https : http
    return new Promise(resolve => {
      const signal = AbortSignal.timeout(responseMsMax)
      get(url, { ...options, signal, agent: false }, response => resolve(response.resume().statusCode ?? 0)) //
        .on('error', () => resolve(0))
    })
  },

  /** The body of a GET; null without a successful response. */
  async json(url: string): Promise<unknown> {
    const response = await fetch(url, { signal: AbortSignal.timeout(responseMsMax) }).catch(() => null)
    return response?.ok ? response.json() : null
  },

  /** Adds jobs to a queue, and resolves when a worker has begun one that it never finishes. */
  async startBacklog(
    url: string,
    login: { user: string; password: string; tls: { ca: string } },
    name: string,
    jobs: number,
  ): Promise<void> {
    const queue = await connectQueues(url, login).queue<number>(name)
    for (const value of Array(jobs).keys()) await queue.add({ value })
    await new Promise(begun => queue.work(job => new Promise(() => begun(job))))
  },

  /** Publishes a port as Docker's proxy does. */
  async forward(from: { host: string; port: number }, to: { host: string; port: number }): Promise<void> {
    const server = createServer({ noDelay: true }, client =>
      pipeline(client, connect({ ...to, noDelay: true }), client, () => undefined),
    )
    await once(server.listen(from), 'listening')
  },

  /** The addresses that the cluster advertises to this client, in order. */
  async brokers(config: KafkaConfig): Promise<string[]> {
    const admin = new Kafka({ ...config, logLevel: logLevel.NOTHING, connectionTimeout: responseMsMax }).admin()
    try {
      await admin.connect()
      return (await admin.describeCluster()).brokers.map(({ host, port }) => `${host}:${port}`).sort()
    } finally {
      await admin.disconnect()
    }
  },

  /** It writes to the topic `orders` and reads it, until it is stopped. */
  async startProgram(name: string, config: KafkaConfig): Promise<void> {
    programs.set(name, await Program.start({ config, topic, group: 'billing', processed }))
  },

  /** Resolves when records that are written from now on have been read. */
  async awaitProgress(name: string): Promise<void> {
    await programOf(name).readAll()
    const count = processed.size
    await eventually(readMsMax, 'new records', () => processed.size > count + 8)
  },

  /** Fails if it has met an error, or has not read a record that was acknowledged. Gives their number. */
  stopProgram: (name: string): Promise<number> => programOf(name).stop(),

  /** A new group finds every record that the programs have read. */
  async readAgain(config: KafkaConfig): Promise<void> {
    const again = new Set<string>()
    const reader = await Program.start({ config, topic, group: `audit-${++readings}`, processed: again })
    await eventually(readMsMax, 'reading every record again', () => [...processed].every(value => again.has(value)))
    await reader.stop()
  },
}

export type Actions = typeof actions

export interface Call {
  readonly id: number
  readonly action: keyof Actions
  readonly args: readonly unknown[]
}

export interface Reply {
  readonly id: number
  readonly value?: unknown
  readonly error?: string
}

process.on('message', async ({ id, action, args }: Call) => {
  try {
    process.send?.({ id, value: await Reflect.apply(actions[action], null, args) } satisfies Reply)
  } catch (error) {
    process.send?.({ id, error: inspect(error) } satisfies Reply)
  }
})
