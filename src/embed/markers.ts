/** As in Kafka, a commit returns before its markers are written. A test that reads next must still see its records. */
import { transactionTopicName } from '../cluster/commands.ts'
import { sleep } from '../io/clock.ts'
import { within } from '../io/waits.ts'
import { nodeClock } from '../platform/clock.ts'
import type { Server } from '../server/server.ts'

/** After this, the read goes on: the transaction that waits may belong to other topics. */
const waitMsMax = 5000
/** A broker that is killed meanwhile never responds. */
const listMsMax = 100
const ending = { states: ['PrepareCommit', 'PrepareAbort'], producerIds: [], durationMs: -1, pattern: null }

/** Waits until no coordinator among the serving brokers has a transaction that has ended and lacks markers. */
export async function untilMarked(serving: () => readonly Server[]): Promise<void> {
  const untilMs = nodeClock.monotonicMs() + waitMsMax
  while (!(await isMarked(serving())) && nodeClock.monotonicMs() < untilMs) await sleep(nodeClock, 1)
}

async function isMarked(servers: readonly Server[]): Promise<boolean> {
  if (!haveAllCoordinators(servers)) return false
  const lists = await within(
    nodeClock,
    listMsMax,
    Promise.all(servers.map(one => one.broker.transactions.list(ending))),
  )
  return lists?.every(({ error, found }) => error === 'NONE' && found.length === 0) === true
}

/** False during a failover, in which no broker knows the transactions of the former coordinator. */
function haveAllCoordinators(servers: readonly Server[]): boolean {
  const led = new Set<number>()
  let count = 0
  for (const { engine } of servers) {
    const partitions = engine.topicByName(transactionTopicName)?.partitions ?? []
    count = Math.max(count, partitions.length)
    for (const { index, leader, isReady } of partitions) if (leader === engine.nodeId && isReady) led.add(index)
  }
  return led.size === count
}
