/** The kinds of requests that `requests.ts` counts. Each is sent one at a time. */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { WorkOptions } from '../../src/queue.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import type { Tidelog } from '../../test/support/tidelog.ts'

export interface Place {
  readonly tidelog: Tidelog
  /** The broker's checkout, whose queue client is used. */
  readonly dir: string
  /** A topic or queue that does not exist yet. */
  readonly name: string
  readonly stack: AsyncDisposableStack
}

export interface Requests {
  /** What `run` needs beforehand, which is not counted. */
  prepare?(count: number): Promise<unknown>
  run(count: number): Promise<unknown>
}

export interface Kind {
  readonly title: string
  /** Whether each request needs a Produce request, whose counts are then subtracted. */
  readonly hasProduce?: boolean
  open(place: Place): Promise<Requests>
}

export const valueBytes = 100
const fetchedPartitions = 100
const value = { text: 'x'.repeat(valueBytes - JSON.stringify({ text: '' }).length) }
const batch = buildBatch([{ value: Buffer.alloc(valueBytes, 'x') }], { baseTimestamp: Date.now() })

export const kinds: Readonly<Record<string, Kind>> = {
  work: { title: "a worker's job", open: place => openWorker(place, {}) },
  workUnshared: {
    title: "a worker's job, with a sync for each",
    open: place => openWorker(place, { sharedSyncs: false }),
  },
  add: { title: 'an add', open: openAdds },
  produce: { title: 'a Produce', open: openProducer },
  fetch: {
    title: `a fetch without a session over ${fetchedPartitions} partitions`,
    hasProduce: true,
    open: openFetches,
  },
}

const oneByOne = (request: () => Promise<unknown>): Requests => ({
  async run(count) {
    for (let i = 0; i < count; i++) await request()
  },
})

async function openQueue({ tidelog, dir, name, stack }: Place) {
  const { connect }: typeof import('../../src/queue.ts') = await import(
    pathToFileURL(join(dir, 'src', 'queue.ts')).href
  )
  return stack.use(connect(`http://127.0.0.1:${tidelog.httpPort}`)).queue<typeof value>(name)
}

async function openWorker(place: Place, options: WorkOptions<typeof value>): Promise<Requests> {
  const queue = await openQueue(place)
  return {
    prepare: count => queue.add(Array.from({ length: count }, () => ({ value }))),
    run(count) {
      let handled = 0
      const worker = queue.work(async () => {
        if (++handled === count) void worker.stop()
      }, options)
      return worker.done
    },
  }
}

async function openAdds(place: Place): Promise<Requests> {
  const queue = await openQueue(place)
  return oneByOne(() => queue.add({ value }))
}

async function openProducer({ tidelog, name, stack }: Place, partitions = 1): Promise<Requests> {
  const client = stack.use(await KafkaClient.connect(tidelog.port))
  await client.createTopic(name, partitions)
  return oneByOne(async () => {
    const { error } = await client.produce(name, 0, batch)
    if (error !== 'NONE') throw new Error(`produce: ${error}`)
  })
}

/** Each fetch waits at the end of all partitions, until one record arrives in the first. */
async function openFetches(place: Place): Promise<Requests> {
  const producer = await openProducer(place, fetchedPartitions)
  const client = place.stack.use(await KafkaClient.connect(place.tidelog.port))
  const partitions = Array.from({ length: fetchedPartitions }, (_, partition) => ({
    partition,
    fetchOffset: 0,
    partitionMaxBytes: 1 << 20,
  }))
  const request = { maxWaitMs: 20_000, minBytes: 1, maxBytes: 50 << 20, topics: [{ topic: place.name, partitions }] }
  return oneByOne(async () => {
    const [{ responses }] = await Promise.all([client.call(apis.fetch, 11, request), producer.run(1)])
    const bytes = responses[0]?.partitions[0]?.records?.length
    if (bytes !== batch.length) throw new Error(`a fetch returned ${bytes} bytes`)
    partitions[0]!.fetchOffset++
  })
}
