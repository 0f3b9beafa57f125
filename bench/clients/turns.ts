/**
 * The process of one library in `clients.ts`. It reports the cost of its import, and then that of each turn that it is
 * sent. The CPU time is that of all its threads, so it includes V8's compiler and collector, and librdkafka.
 */
import { type LibraryName, libraries, type Pair } from './libraries.ts'

interface Records {
  readonly topic: string
  readonly valueBytes: number
  readonly count: number
}

/** It ends after `count` records or `ms`, whichever is first. */
interface Producing extends Records {
  readonly ms: number
  readonly senders: number
  readonly perCall: number
}

export type Turn = Producing | (Records & { readonly group: string })

export interface Cost {
  readonly cpuUs: number
  /** The records that were measured. */
  readonly count: number
  /** The records that the library reported as stored, including those sent before the measurement. */
  readonly confirmed?: number
}

const keys = Array.from({ length: 1000 }, (_, i) => Buffer.from(`key-${i}`))

function watchCpu(): () => number {
  const before = process.cpuUsage()
  return () => {
    const { user, system } = process.cpuUsage(before)
    return user + system
  }
}

async function produce({ topic, valueBytes, count, ms, senders, perCall }: Producing): Promise<Cost> {
  const value = Buffer.alloc(valueBytes, 'v')
  let sent = 0
  const next = (): Pair => ({ key: keys[sent++ % keys.length]!, value })
  const sender = await client.sender(topic, senders * perCall === 1)
  // Connecting and getting a producer id are not measured.
  await sender.send([next()])
  const cpuUs = watchCpu()
  const endMs = performance.now() + ms
  const loop = async () => {
    while (sent < count && performance.now() < endMs) {
      const records = [next()]
      while (records.length < perCall) records.push(next())
      await sender.send(records)
    }
  }
  await Promise.all(Array.from({ length: senders }, loop))
  const cost = { cpuUs: cpuUs(), count: sent - 1, confirmed: sent }
  await sender.close()
  return cost
}

/** Joining is measured too, because a library may fetch long before it delivers the first record. */
async function consume({ topic, valueBytes, count }: Records, group: string): Promise<Cost> {
  const cpuUs = watchCpu()
  const all = Promise.withResolvers<void>()
  let bytes = 0
  const leave = await client.consume(topic, group, async value => {
    bytes += value?.length ?? 0
    if (bytes === count * valueBytes) all.resolve()
  })
  await all.promise
  const cost = { cpuUs: cpuUs(), count }
  await leave()
  if (bytes !== count * valueBytes) throw new Error(`${name} delivered ${bytes / valueBytes} of ${count} records`)
  return cost
}

const [name, built, address] = process.argv.slice(2) as [LibraryName, string, string]
const importUs = watchCpu()
const open = await libraries[name](built)
process.send?.({ cpuUs: importUs(), count: 1 } satisfies Cost)
const client = open(address)
process.on('message', async (turn: Turn) =>
  process.send?.(await ('group' in turn ? consume(turn, turn.group) : produce(turn))),
)
process.on('disconnect', () => process.exit())
