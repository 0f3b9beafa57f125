/** The agent of `tidelog/kafka`. With `acks=all` that client is always idempotent, and its consumers always commit. */
import { readFileSync } from 'node:fs'
import {
  type ConnectOptions,
  type Consumer,
  connect,
  type Kafka,
  KafkaError,
  ProduceError,
  TidelogError,
  type Transaction,
} from '../../src/kafka.ts'
import { version } from '../../src/platform/version.ts'
import type { ConsumedRecord, Fields, Ok, ReceivedRecord, Security, SendOutcome } from '../harness/protocol.ts'
import { BulkCount, bulkValue, CannotDo, type Handlers, serve } from './serve.ts'
import { StepwiseTransactions, steppedMs } from './stepwise-transactions.ts'

interface Member {
  readonly consumer: Consumer
  readonly received: ReceivedRecord[]
  rebalances: number
  failure?: unknown
}

const timeoutMs = 19_000
const closeMs = 3_500
const text = { codec: 'string' } as const
const members: Member[] = []
const outcomes: SendOutcome[] = []
const clients: Kafka[] = []
let open: (options?: ConnectOptions) => Kafka
let kafka: Kafka
let unreplicated: Kafka
let shared: Kafka

type OpenTransaction = Awaited<ReturnType<typeof begin>>

class Transactions extends StepwiseTransactions<null, Kafka, OpenTransaction> {
  protected open = async (_: null, transactionalId: string) =>
    open({ timeoutMs, transactionalId, transactionTimeoutMs: steppedMs })
  protected begin = begin
  protected send = (transaction: OpenTransaction, asked: Fields<'writeInTransaction'>) => transaction.write(asked)
  protected shut = (client: Kafka) => client.close({ timeoutMs: closeMs })
}
const transactions = new Transactions()

const handlers: Handlers = {
  hello({ bootstrap, security }) {
    const onError = (error: unknown) => process.stderr.write(`${error}\n`)
    open = options => {
      const client = connect(bootstrap, { ...(security && optionsOf(security)), onError, ...options })
      clients.push(client)
      return client
    }
    kafka = open({ timeoutMs })
    unreplicated = open({ timeoutMs, acks: 1 })
    return { client: 'tidelog/kafka', version: version() }
  },
  async login({ security }) {
    await using visitor = open({ timeoutMs, ...optionsOf(security) })
    // Each call of the client needs some right, but only a user who has logged in is denied one.
    await visitor
      .topic('login')
      .read()
      .next()
      .catch(error => (codeOf(error) === 'TOPIC_AUTHORIZATION_FAILED' ? null : Promise.reject(error)))
    return {}
  },
  async createTopic({ topic, partitions, configs }) {
    await kafka.createTopic(topic, { partitions, replicationFactor: 1, configs })
    return {}
  },
  describeTopic: async ({ topic }) => ({ partitions: (await kafka.topic(topic).partitions()).length }),
  async deleteTopic({ topic }) {
    await kafka.deleteTopic(topic)
    return {}
  },
  async produce({ topic, codec, acks, records }) {
    if (acks === 0) throw new CannotDo('tidelog/kafka has no acks=0')
    const appended = await (acks === 1 ? unreplicated : kafka).topic(topic, { ...text, compression: codec }).produce(
      records.map(({ partition, key, value = null, valueBytes, headers, timestamp }) => ({
        partition,
        key,
        value: valueBytes == null ? value : 'x'.repeat(valueBytes),
        headers,
        timestampMs: timestamp,
      })),
    )
    return { offsets: appended.map(({ offset }) => offset) }
  },
  async produceMany({ topic, partitions, count, valueBytes, codec }) {
    const records = Array.from({ length: count }, (_, i) => ({
      partition: i % partitions,
      value: bulkValue(i, valueBytes),
    }))
    const appended = await kafka.topic(topic, { ...text, compression: codec }).produce(records, { timeoutMs: 115_000 })
    return { acknowledged: appended.length }
  },
  openProducer({ idempotent, requestTimeoutMs }) {
    if (!idempotent) throw new CannotDo('tidelog/kafka is always idempotent with acks=all')
    shared = open({ requestTimeoutMs })
    return {}
  },
  send,
  sent: () => ({ outcomes: outcomes.splice(0) }),
  consume,
  async countAll({ topic, expected, timeoutMs }) {
    const counted = new BulkCount()
    const signal = AbortSignal.timeout(timeoutMs)
    for await (const { value } of kafka.topic(topic, text).read({ until: 'never', signal })) {
      counted.add(value)
      if (counted.distinct >= expected) break
    }
    return { received: counted.received, distinct: counted.distinct }
  },
  async offsets({ topic, partition, at }) {
    if (typeof at === 'string') {
      const offset = (await kafka.topic(topic).partitions())[partition]?.[at]
      if (offset == null) throw new Error(`the ${at} offset of ${topic}-${partition} is unknown`)
      return { offset }
    }
    for await (const { offset } of kafka.topic(topic, text).read({ partition, from: new Date(at) })) return { offset }
    return { offset: -1 }
  },
  initTransactions: fields => transactions.init(null, fields),
  writeInTransaction: fields => transactions.write(fields),
  endTransaction: fields => transactions.end(fields),
  transform,
  join,
  assignment({ member }) {
    const { consumer, rebalances } = memberOf(member)
    const { state, partitions } = consumer.status
    const owned = state === 'consuming' ? partitions : []
    return { partitions: owned.map(({ topic, partition }) => `${topic}-${partition}`).sort(), rebalances }
  },
  received: ({ member }) => ({ records: memberOf(member).received.splice(0) }),
  seek({ member, topic, partition, offset }) {
    memberOf(member).consumer.seek({ topic, partition, to: offset })
    return {}
  },
  async leave({ member }) {
    await memberOf(member).consumer.stop({ timeoutMs })
    return {}
  },
}

function optionsOf({ ca, mechanism, user, password }: Security): ConnectOptions {
  return { tls: { ca: readFileSync(ca) }, mechanism, user, password }
}

function send({ records, deadlineMs }: Fields<'send'>): Ok<'send'> {
  for (const [topic, own] of Map.groupBy(records, record => record.topic)) {
    const sent = own.map(({ partition, key, valueBytes }) => ({ partition, key, value: 'x'.repeat(valueBytes) }))
    void shared
      .topic(topic, text)
      .produce(sent, deadlineMs === undefined ? {} : { timeoutMs: deadlineMs })
      .then(
        () => outcomes.push(...own.map(({ key }) => ({ key, error: null }))),
        error => {
          if (!(error instanceof ProduceError)) throw error
          for (const [i, outcome] of error.outcomes.entries()) {
            const error = outcome.status === 'stored' ? null : outcome.error.message
            outcomes.push({ key: own[i]!.key, error, isNotStored: outcome.status === 'not stored' })
          }
        },
      )
  }
  return {}
}

async function consume(fields: Fields<'consume'>): Promise<Ok<'consume'>> {
  const { topic, partition, from, count, timeoutMs, isolation } = fields
  const records: ConsumedRecord[] = []
  const reading = kafka.topic(topic, text).read({
    partition,
    from,
    until: 'never',
    isolation: isolation === 'read_uncommitted' ? 'uncommitted' : 'committed',
    signal: AbortSignal.timeout(timeoutMs),
  })
  for await (const { offset, key, value, headers, timestampMs: timestamp } of reading) {
    records.push({ offset, key, value, timestamp, headers: headers.map(([name, bytes]) => [name, `${bytes}`]) })
    if (records.length >= count) break
  }
  return { records }
}

/** A transaction ends when its callback does, so the callback waits until the harness asks for the end. */
async function begin(client: Kafka) {
  const begun = Promise.withResolvers<Transaction>()
  const callback = Promise.withResolvers<void>()
  const ended = client.transaction(tx => {
    begun.resolve(tx)
    return callback.promise
  })
  ended.catch(begun.reject)
  const tx = await begun.promise
  return {
    write: ({ topic, records }: Fields<'writeInTransaction'>) => tx.produce(client.topic(topic, text), records),
    commit() {
      callback.resolve()
      return ended
    },
    abort() {
      const asked = new Error('the harness has asked for an abort')
      callback.reject(asked)
      return ended.catch(error => (error === asked ? null : Promise.reject(error)))
    },
  }
}

async function transform(fields: Fields<'transform'>): Promise<Ok<'transform'>> {
  const { transactionalId, group, from, to, protocol } = fields
  await using client = open({ transactionalId, transactionTimeoutMs: 10_000 })
  const output = client.topic(to, text)
  let transformed = 0
  await client.topic(from, text).consumeBatches(
    async (records, { tx, partition }) => {
      await tx.produce(
        output,
        records.map(({ value }) => ({ partition, value: `${value}'` })),
      )
      transformed += records.length
    },
    {
      group,
      transactional: true,
      signal: AbortSignal.timeout(fields.timeoutMs),
      ...(protocol === 'consumer' ? { protocol } : { sessionTimeoutMs: 6_000 }),
    },
  ).done
  return { transformed }
}

function join(fields: Fields<'join'>): Ok<'join'> {
  const { group, topics, sessionTimeoutMs, instanceId, protocol, assignor } = fields
  const pattern = 'pattern' in fields ? fields.pattern : null
  if (assignor === 'cooperative-sticky') throw new CannotDo('tidelog/kafka has no cooperative rebalancing')
  const consumer = kafka.consume(
    pattern == null ? topics.map(name => kafka.topic(name, text)) : [kafka.topic(new RegExp(`^(?:${pattern})$`), text)],
    ({ topic, partition, offset, value }) =>
      member.received.push({ topic, partition, offset, value, atMs: Date.now() }),
    {
      group,
      ...(protocol === 'consumer' ? { protocol } : { sessionTimeoutMs }),
      ...(assignor !== 'default' && { assignor }),
      ...(instanceId != null && { instanceId }),
      onAssigned: () => member.rebalances++,
    },
  )
  const member: Member = { consumer, received: [], rebalances: 0 }
  consumer.done.catch(error => {
    member.failure = error
  })
  return { member: `${members.push(member)}` }
}

function memberOf(name: string): Member {
  const member = members[Number(name) - 1]
  if (member === undefined) throw new Error(`there is no member ${name}`)
  if (member.failure !== undefined) throw member.failure
  return member
}

function codeOf(error: unknown): string | null {
  // The client refuses these arguments without asking a broker.
  if (error instanceof TidelogError && error.code === 'USAGE') {
    if (error.message.startsWith('partitions ')) return 'INVALID_PARTITIONS'
    if (error.message.startsWith('The name of a topic ')) return 'INVALID_TOPIC_EXCEPTION'
  }
  if (!(error instanceof KafkaError)) return null
  return error.code === 'TIMED_OUT' ? 'REQUEST_TIMED_OUT' : (error.brokerError ?? null)
}

await serve({
  handlers,
  absent: 'tidelog/kafka administers only topics, and tells only the lag of a group',
  codeOf,
  close: async () => void (await Promise.all(clients.map(client => client.close({ timeoutMs: closeMs })))),
})
