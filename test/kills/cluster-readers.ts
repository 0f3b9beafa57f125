/** Reading a cluster: whole partitions from whoever leads them, for the checker, and kcat as a consumer that stays through everything. */
import { createInterface } from 'node:readline'
import { KafkaClient } from '../support/kafka-client.ts'
import { spawnKcat } from '../support/kcat.ts'
import type { Machines } from '../support/machines.ts'
import { eventually } from '../support/waiting.ts'
import type { ReadLog } from './checker.ts'
import type { Place } from './history.ts'

type Leaders = Pick<Machines, 'leaderOf'>

/** kcat exits if its first metadata request takes five seconds, as it can when most bootstrap brokers are down. */
export const kcatPatience = ['-m', '60']

const readMsMax = 30_000
/** For one fetch of records that are in the object store. */
const storeMsMax = 10_000

/** Everything that there is, as the nodes that are up tell it. */
export async function readWhole(cluster: Leaders, logs: readonly ReadLog[]): Promise<void> {
  for (const log of logs) {
    const { earliest, batches } = await readPartition(cluster, log.place)
    log.addWhole(earliest, batches)
  }
}

export async function readPartition(cluster: Leaders, { topic, partition }: Place) {
  let why: unknown = null
  const read = async () => {
    try {
      await using client = await KafkaClient.connect((await cluster.leaderOf(topic, partition)).port)
      const earliest = await client.earliest(topic, partition)
      return { earliest, batches: await client.readAll(topic, partition, earliest, storeMsMax) }
    } catch (error) {
      // Whoever led is just being followed by another.
      why = error
      return false
    }
  }
  return await eventually(readMsMax, 'reading a partition', read, 50).catch(error => {
    throw new Error((error as Error).message, { cause: why })
  })
}

export interface Listener {
  /** Waits until it has come to the end of what the log has, and ends it. */
  finish(): Promise<void>
}

/** Everything from the beginning on, as it comes. What kcat complains of is noted. */
export function listenWithKcat(address: string, log: ReadLog, note: (what: string) => void): Listener {
  const { topic, partition } = log.place
  // Else it would pass over records in silence, where a leader says that it has none there.
  const noReset = 'topic.auto.offset.reset=error'
  const settings = ['reconnect.backoff.max.ms=300', 'fetch.wait.max.ms=100', noReset].flatMap(each => ['-X', each])
  let complaint = 'nothing'
  const where = ['-t', topic, '-p', String(partition), '-o', 'beginning', ...kcatPatience]
  const child = spawnKcat(address, ['-C', '-E', '-u', '-q', ...where, '-f', '%o %s\n', ...settings])
  createInterface({ input: child.stderr }).on('line', line => {
    note(`kcat at ${topic}-${partition}: ${line}`)
    if (!/transport failure|FAIL|end of topic/.test(line)) complaint = line
  })
  createInterface({ input: child.stdout }).on('line', line => {
    const space = line.indexOf(' ')
    log.hear(Number(line.slice(0, space)), line.slice(space + 1))
  })
  const closed = new Promise<void>(resolve => child.on('close', () => resolve()))
  return {
    async finish() {
      const where = () =>
        `kcat is at ${log.heardEnd} of ${log.end} of ${topic}-${partition}, and complained of ${complaint}`
      await eventually(readMsMax, 'hearing the end', () => log.heardEnd >= (log.end ?? 0)).catch(error => {
        throw new Error(`${(error as Error).message}: ${where()}`)
      })
      child.kill('SIGTERM')
      await closed
    },
  }
}
