/** The work of `interfaces.ts`, as users would do it through each interface. The first side is the yardstick. */
import { once } from 'node:events'
import { connect as connectSocket } from 'node:net'
import { createInterface } from 'node:readline'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { WebSocket } from 'ws'
import { forEachConcurrently } from '../../src/base/concurrently.ts'
import { connect } from '../../src/kafka.ts'
import { connect as connectQueues } from '../../src/queue.ts'
import { Cli } from '../../test/support/cli.ts'
import { kcat } from '../../test/support/kcat.ts'
import type { Needs, Task } from './sites.ts'

/** Unless its work has `stored`, it returns how many records it has handled. */
export type Side = (task: Task) => Promise<unknown>

export interface Work {
  readonly needs: Needs
  /** Its count, as a share of the benchmark's records. */
  readonly share: number
  /** Counts afterwards what a side has written. */
  stored?(task: Task): Promise<number>
  readonly sides: Readonly<Record<string, Side>>
}

type Ask = (command: string) => Promise<string>

const perCall = 500
const pipelined = 200
const workers = 50
const lineCount = (text: string) => text.split('\n').length - 1
const cli = ({ address }: Task, words: string[], input = '') => new Cli(address).text(words, input)
const kcatLines = async ({ address }: Task, words: string[]) =>
  (await kcat(address, ['-e', '-q', '-X', 'fetch.wait.max.ms=10', '-X', 'auto.offset.reset=earliest', ...words])).stdout

async function http({ httpPort }: Task, path: string, body?: object): Promise<string> {
  const post = body && { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
  const response = await fetch(`http://127.0.0.1:${httpPort}/api/v1/${path}`, post)
  if (!response.ok) throw new Error(`${path}: ${await response.text()}`)
  return response.text()
}

/** The sides `text` and `WebSocket`. */
function textSides(use: (ask: Ask, task: Task) => Promise<unknown>): Record<string, Side> {
  const talk = (task: Task, send: (command: string) => void, replies: NodeJS.EventEmitter, event: string) => {
    const waiting: ((reply: string) => void)[] = []
    replies.on(event, reply => waiting.shift()?.(String(reply)))
    return use(async command => {
      send(command)
      const reply = await new Promise<string>(resolve => waiting.push(resolve))
      if (reply.startsWith('ERR')) throw new Error(reply)
      return reply
    }, task)
  }
  return {
    text(task) {
      const socket = connectSocket({ port: task.textPort, host: '127.0.0.1', noDelay: true })
      return talk(task, line => socket.write(`${line}\n`), createInterface(socket), 'line').finally(() =>
        socket.destroy(),
      )
    },
    async WebSocket(task) {
      const socket = new WebSocket(`ws://127.0.0.1:${task.httpPort}/text`)
      await once(socket, 'open')
      return talk(task, line => socket.send(line), socket, 'message').finally(() => socket.terminate())
    },
  }
}

/** Runs `step` for each line, `atOnce` at a time, and counts the replies that have a record. */
async function countReplies({ lines }: Task, atOnce: number, step: () => Promise<string>): Promise<number> {
  let count = 0
  await forEachConcurrently(atOnce, lines, async () => {
    if ((await step()).startsWith('OK')) count++
  })
  return count
}

/** Awaits each call of `size` records. The text protocol has no such calls, so it pipelines as many commands. */
function producing(size: number): Record<string, Side> {
  const inCalls = async ({ lines }: Task, send: (records: { value: string }[]) => Promise<unknown>) => {
    for (let at = 0; at < lines.length; at += size) await send(lines.slice(at, at + size).map(value => ({ value })))
  }
  return {
    async 'Kafka client'(task) {
      await using kafka = connect(task.address)
      const topic = kafka.topic(task.topic, { codec: 'string' })
      return await inCalls(task, records => topic.produce(records))
    },
    async 'queue client'(task) {
      await using queues = connectQueues(`http://127.0.0.1:${task.httpPort}`)
      const queue = await queues.queue<string>(task.topic)
      return await inCalls(task, jobs => queue.add(jobs))
    },
    HTTP: task => inCalls(task, records => http(task, `topics/${task.topic}/records`, { records })),
    ...textSides((ask, { topic, lines }) => forEachConcurrently(size, lines, line => ask(`PUT ${topic} ${line}`))),
    embedded: task => inCalls(task, records => task.embedded!.produce(task.topic, records)),
  }
}

async function countOf(records: AsyncIterable<{ value: unknown }>): Promise<number> {
  let count = 0
  for await (const { value } of records) if (value !== null) count++
  return count
}

async function readAll({ address, topic }: Task): Promise<number> {
  await using kafka = connect(address)
  return await countOf(kafka.topic(topic, { codec: 'bytes' }).read())
}

/** Counts the records of all pages. */
async function paged(task: Task, topic: string, query = ''): Promise<number> {
  let count = 0
  for (let cursor = ''; ; ) {
    const page = JSON.parse(await http(task, `topics/${topic}/records?limit=500${query}${cursor}`))
    count += page.records.length
    if (page.done) return count
    cursor = `&cursor=${encodeURIComponent(page.older.cursor)}`
  }
}

/** Resolves when a consumer or worker has handled all lines, and has stopped. */
async function handled({ lines }: Task, start: (handle: () => void) => { stop(): Promise<void>; done: Promise<void> }) {
  let count = 0
  const running = start(() => {
    if (++count === lines.length) void running.stop()
  })
  await running.done
  return count
}

const exported = async (task: Task, topic: string, query = '') =>
  lineCount(await http(task, `topics/${topic}/export${query}`))
const produced = (task: Task, ...more: string[]) => cli(task, ['produce', task.topic, ...more], task.input)
const consumed = async (task: Task, ...words: string[]) => lineCount(await cli(task, ['consume', ...words]))
/** A search has covered all lines if it finds the last one, and no other. */
const searched = ({ lines }: Task, found: number) => found * lines.length
const namesOf = ({ name, lines }: Task) => lines.map((_, at) => `${name}.${at}`)

export const works: Readonly<Record<string, Work>> = {
  produce: {
    needs: 'empty',
    share: 1,
    stored: readAll,
    sides: {
      kcat: ({ address, topic, input }) =>
        kcat(address, ['-P', '-t', topic, '-X', 'enable.idempotence=true'], { input }),
      'command line': task => produced(task),
      ...producing(perCall),
    },
  },
  'produce-one': { needs: 'empty', share: 0.004, stored: readAll, sides: producing(1) },
  read: {
    needs: 'full',
    share: 1,
    sides: {
      kcat: async task => lineCount(await kcatLines(task, ['-C', '-t', task.topic])),
      'command line': task => consumed(task, task.topic),
      'Kafka client': readAll,
      'HTTP export': task => exported(task, task.topic),
      'HTTP pages': task => paged(task, task.topic),
      embedded: ({ embedded, topic }) => countOf(embedded!.read(topic)),
    },
  },
  group: {
    needs: 'full',
    share: 0.2,
    sides: {
      kcat: async task => lineCount(await kcatLines(task, ['-G', task.name, task.topic])),
      'command line': task => consumed(task, task.topic, '--group', task.name),
      async 'Kafka client'(task) {
        await using kafka = connect(task.address)
        return await handled(task, handle => kafka.topic(task.topic).consume(handle, { group: task.name }))
      },
      ...textSides((ask, task) => countReplies(task, pipelined, () => ask(`GET ${task.topic} ${task.name}`))),
    },
  },
  jobs: {
    needs: 'full',
    share: 0.02,
    sides: {
      async 'queue client'(task) {
        await using queues = connectQueues(`http://127.0.0.1:${task.httpPort}`)
        const queue = await queues.queue(task.topic, { group: task.name })
        return await handled(task, handle => queue.work(handle, { concurrency: workers }))
      },
      async HTTP(task) {
        const { topic, name, lines } = task
        await http(task, `groups/${name}/setup`, { topic })
        let count = 0
        while (count < lines.length) {
          const taken = JSON.parse(await http(task, `groups/${name}/take`, { topic, max: workers, waitMs: 1000 }))
          const acknowledgements = taken.records.map(({ receipt }: { receipt: string }) => ({
            receipt,
            type: 'accept',
          }))
          if (acknowledgements.length > 0) await http(task, `groups/${name}/acknowledge`, { topic, acknowledgements })
          count += acknowledgements.length
        }
        return count
      },
      ...textSides((ask, task) =>
        countReplies(task, workers, async () => {
          const [, receipt] = (await ask(`TAKE ${task.topic} ${task.name} 5000`)).split(' ')
          return ask(`ACCEPT ${task.topic} ${task.name} ${receipt}`)
        }),
      ),
    },
  },
  search: {
    needs: 'encoded',
    share: 1,
    sides: {
      'HTTP pages': async task => searched(task, await paged(task, task.topic, '&search=fatal')),
      'HTTP export': async task => searched(task, await exported(task, task.topic, '?search=fatal')),
      'a pattern': async task => searched(task, await paged(task, task.topic, '&match=pattern&search=fa[a-z]al')),
      'a field': async task => searched(task, await paged(task, task.topic, '&where=level%3Dfatal')),
      Avro: async task => searched(task, await paged(task, `${task.topic}-avro`, '&search=fatal')),
      Protobuf: async task => searched(task, await paged(task, `${task.topic}-protobuf`, '&search=fatal')),
    },
  },
  encode: {
    needs: 'schemas',
    share: 1,
    stored: readAll,
    sides: {
      'command line': task => produced(task),
      Avro: task => produced(task, '--schema', 'avro'),
      Protobuf: task => produced(task, '--schema', 'protobuf'),
    },
  },
  decode: {
    needs: 'encoded',
    share: 1,
    sides: {
      'command line': task => consumed(task, task.topic),
      Avro: task => consumed(task, `${task.topic}-avro`),
      Protobuf: task => consumed(task, `${task.topic}-protobuf`),
      'Avro, HTTP export': task => exported(task, `${task.topic}-avro`),
    },
  },
  transactions: {
    needs: 'empty',
    share: 0.001,
    stored: readAll,
    sides: {
      async kafkajs({ address, topic, name, lines }) {
        const kafka = new Kafka({ brokers: [address], logLevel: logLevel.NOTHING })
        const producer = kafka.producer({ transactionalId: name, createPartitioner: Partitioners.DefaultPartitioner })
        await producer.connect()
        for (const value of lines) {
          const transaction = await producer.transaction()
          await transaction.send({ topic, messages: [{ value }] })
          await transaction.commit()
        }
        await producer.disconnect()
      },
      async 'Kafka client'({ address, topic, name, lines }) {
        await using kafka = connect(address, { transactionalId: name })
        const target = kafka.topic(topic, { codec: 'string' })
        for (const value of lines) await kafka.transaction(transaction => transaction.produce(target, { value }))
      },
    },
  },
  topics: {
    needs: 'empty',
    share: 0.002,
    async stored({ address, name }) {
      await using kafka = connect(address)
      return (await kafka.listTopics()).filter(topic => topic.startsWith(`${name}.`)).length
    },
    sides: {
      async 'Kafka client'(task) {
        await using kafka = connect(task.address)
        await Promise.all(namesOf(task).map(name => kafka.createTopic(name)))
      },
      'command line': task =>
        cli(task, ['apply', '-'], JSON.stringify({ topics: namesOf(task).map(name => ({ name })) })),
      ...textSides((ask, task) => Promise.all(namesOf(task).map(name => ask(`REGISTER ${name}`)))),
      embedded: task => Promise.all(namesOf(task).map(name => task.embedded!.createTopic(name))),
    },
  },
}
