/**
 * Incremental fetches over many partitions of which one changes. Twenty sessions wait, and one record wakes them all, so the cost of a fetch
 * includes a twentieth of a produce request. In a cluster, the sessions have the partitions of one node.
 */
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { partitionsByPort } from './deployments.ts'
import { expectAllConsumed, type Load } from './load.ts'

const sessionCount = 20
const fetchVersion = 12
const batch = buildBatch([{ value: Buffer.alloc(100, 'x') }], { baseTimestamp: Date.now() })

export const fetchOver = (partitions: number): Load => ({
  name: `fetch over ${partitions.toLocaleString('en')} partitions`,
  unit: { cpu: 'µs per fetch', fromMsPerRecord: 1000 },
  request: 'fetch',
  partitions,
  settleMs: 0,
  async open(deployment, topic) {
    const [port, led] = [...(await partitionsByPort(deployment, topic))][0] as [number, number[]]
    const busy = led[led.length >> 1] as number
    const stack = new AsyncDisposableStack()
    const connect = async () => stack.use(await KafkaClient.connect(port))
    const producer = await connect()
    const sessions: Session[] = []
    while (sessions.length < sessionCount) sessions.push(await Session.open(await connect(), topic, led))
    const state = { produced: 0, fetched: 0, isPaused: true, running: Promise.resolve() }
    const loop = async () => {
      for (; !state.isPaused; state.produced++) {
        const fetches = sessions.map(async session => {
          await session.next(busy, state.produced)
          state.fetched++
        })
        const [{ error }] = await Promise.all([producer.produce(topic, busy, batch), ...fetches])
        if (error !== 'NONE') throw new Error(`produce: ${error}`)
      }
    }
    return {
      async run() {
        state.isPaused = false
        state.running = loop()
        // `pause` reports it.
        state.running.catch(() => undefined)
      },
      progress: async () => ({ records: state.fetched, requests: state.fetched }),
      pause() {
        state.isPaused = true
        return state.running
      },
      verify: async () => expectAllConsumed(state.fetched / sessionCount, state.produced),
      [Symbol.asyncDispose]: () => stack.disposeAsync(),
    }
  },
})

class Session {
  readonly #client: KafkaClient
  readonly #topic: string
  #id = 0
  #epoch = 0

  private constructor(client: KafkaClient, topic: string) {
    this.#client = client
    this.#topic = topic
  }

  static async open(client: KafkaClient, topic: string, partitions: readonly number[]): Promise<Session> {
    const session = new Session(client, topic)
    session.#id = (await session.#fetch(partitions, 0, 0)).sessionId
    if (session.#id === 0) throw new Error('the broker created no fetch session')
    return session
  }

  /** Throws unless exactly the next batch comes. */
  async next(partition: number, offset: number): Promise<void> {
    const { responses } = await this.#fetch([partition], offset, 20_000)
    const found = responses[0]?.partitions.find(({ partitionIndex }) => partitionIndex === partition)
    const bytes = Buffer.concat((found?.records?.chunks ?? []) as Buffer[])
    if (bytes.length !== batch.length || bytes.readUInt32BE(4) !== offset) {
      throw new Error(`a fetch at offset ${offset} returned ${bytes.length} bytes, with error ${found?.errorCode}`)
    }
  }

  #fetch(indexes: readonly number[], fetchOffset: number, maxWaitMs: number) {
    const partitions = indexes.map(partition => ({ partition, fetchOffset, partitionMaxBytes: 1 << 20 }))
    return this.#client.call(apis.fetch, fetchVersion, {
      maxWaitMs,
      minBytes: 1,
      maxBytes: 50 << 20,
      sessionId: this.#id,
      sessionEpoch: this.#epoch++,
      topics: [{ topic: this.#topic, partitions }],
    })
  }
}
