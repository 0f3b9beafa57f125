/** The two loads from Kafka's Java client. All deployments share one JVM (`java/Ordinary.java`). */
import { JavaProgram, valueBytes } from '../java-load.ts'
import { addressOf } from './deployments.ts'
import { Kcat } from './kcat.ts'
import { type Clients, expectAllConsumed, type Load, type Progress } from './load.ts'

/** Like `kafka-producer-perf-test --record-size 1000 --throughput N`, with kcat reading at the end of the log. */
export const javaProducerAt = (recordsPerSecond: number, hasKeys = false): Load => ({
  name: hasKeys ? 'Java producer with keys' : 'Java producer',
  unit: { cpu: 'ms per MB', fromMsPerRecord: 1e6 / valueBytes },
  request: 'produce request',
  partitions: 100,
  // Release 001570d flushes for seven seconds, which must not pass for its idle rate.
  settleMs: 7000,
  async open(deployment, topic) {
    const java = await openClients(addressOf(deployment), topic, { members: 0, recordsPerSecond, hasKeys })
    const kcat = new Kcat(addressOf(deployment), topic)
    return {
      ...java,
      pause: async () => kcat.catchUp(await java.finishTurn()),
      verify: async () => kcat.verify((await java.progress()).records),
      async [Symbol.asyncDispose]() {
        await kcat[Symbol.asyncDispose]()
        await java[Symbol.asyncDispose]()
      },
    }
  },
})

/** Keys spread each request over many partitions. */
export const keyedProducerAt = (recordsPerSecond: number): Load => javaProducerAt(recordsPerSecond, true)

export const javaProducer = javaProducerAt(20_000)

/** Ten members with 100 partitions each, of which one gets 100 records a second. */
export const javaGroup: Load = {
  name: 'group of 10',
  unit: { cpu: 'µs per record', fromMsPerRecord: 1000 },
  request: 'produce request',
  partitions: 1000,
  settleMs: 2500,
  open: (deployment, topic) => openClients(addressOf(deployment), topic, { members: 10, recordsPerSecond: 1000 }),
}

interface Report extends Progress {
  readonly consumed: number
  readonly errors: number
}

interface ClientOptions {
  readonly members: number
  readonly recordsPerSecond: number
  readonly hasKeys?: boolean
}

async function openClients(
  brokers: string,
  topic: string,
  { members, recordsPerSecond, hasKeys = false }: ClientOptions,
): Promise<Clients & { finishTurn(): Promise<number> }> {
  await ask('open', brokers, topic, members)
  /** Returns the number of acknowledged records. */
  const finishTurn = async () => {
    const { errors, records } = await ask('pause', brokers)
    if (errors > 0) throw new Error(`the Java clients had ${errors} errors`)
    return records
  }
  return {
    run: async () => void (await ask('run', brokers, recordsPerSecond, String(hasKeys))),
    progress: () => ask('report', brokers),
    finishTurn,
    pause: async () => void (await finishTurn()),
    async verify() {
      const { consumed, records } = await ask('report', brokers)
      expectAllConsumed(consumed, records)
    },
    [Symbol.asyncDispose]: async () => void (await ask('close', brokers)),
  }
}

let jvm: Promise<JavaProgram> | null = null

async function ask(...words: readonly (string | number)[]): Promise<Report> {
  if (words[0] === 'open') jvm ??= JavaProgram.start('Ordinary', [])
  if (jvm === null) throw new Error('the Java client was stopped')
  const program = await jvm
  program.send(words.join(' '))
  const line = await program.line()
  if (!line.startsWith('{')) throw new Error(`the Java client's ${words[0]} ${line}`)
  return JSON.parse(line)
}

/** The next load starts another JVM. */
export async function stopJava(): Promise<void> {
  const program = await jvm?.catch(() => null)
  jvm = null
  await program?.[Symbol.asyncDispose]()
}
