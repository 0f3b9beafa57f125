/** The faults that aim at transactions and their ids. Like the client's other faults, they only sleep. */
import { apis } from '../../../../src/wire/api-keys.ts'
import { peekRequest } from '../../../../src/wire/headers.ts'
import { type ClientFault, cutOffProgram, drawMs, freezeProgram } from '../faults.ts'
import { sessionTimeoutMs } from '../group.ts'
import type { ClientNetwork, Exchange } from '../network.ts'
import { closeMs } from '../programs.ts'
import type { ExactlyOnceWorkload } from './workload.ts'

type Fault = ClientFault<ExactlyOnceWorkload>

/** Resolves when a node has handled such a request, or with null after `limitMs`. */
async function nextExchange(
  network: ClientNetwork,
  limitMs: number,
  apiKey: number,
  owner?: string,
): Promise<Exchange | null> {
  const found = Promise.withResolvers<Exchange>()
  const listener = (exchange: Exchange) => {
    const { connection, request } = exchange
    if (peekRequest(request).apiKey === apiKey && connection.owner === (owner ?? connection.owner))
      found.resolve(exchange)
  }
  network.exchangeListeners.push(listener)
  const exchange = await Promise.race([found.promise, network.cluster.sleep(limitMs).then(() => null)])
  network.exchangeListeners.splice(network.exchangeListeners.indexOf(listener), 1)
  return exchange
}

/**
 * Holds back the request that follows on a connection of a transaction, often its EndTxn. It arrives when its producer
 * has ended that transaction on another connection, and is busy with the next.
 */
export const delayIntoNextTransaction: Fault = async ({ run, network }) => {
  const after = run.prng.pick([
    apis.addPartitionsToTxn,
    apis.addOffsetsToTxn,
    apis.addOffsetsToTxn,
    ...[apis.endTxn, apis.produce, apis.txnOffsetCommit],
  ])
  const held = (await nextExchange(network, 1000, after.key))?.connection
  if (held === undefined) return
  const end = network.silence((one, direction) => one === held && direction === 'requests')
  for (let waitedMs = 0; held.closedAtMs === null && waitedMs < 6000; waitedMs += 10) await run.sleep(10)
  await nextExchange(network, 3000, apis.endTxn.key, held.owner)
  const next = await nextExchange(network, 3000, apis.produce.key, held.owner)
  if (next !== null && held.closedAtMs !== null) run.count('faults: requests delayed into a later transaction')
  end()
}

/** A coordinator executes a request, often a commit, and its client hears nothing. */
export const loseOutcome: Fault = async ({ run, network }) => {
  const { key } = run.prng.pick([apis.endTxn, apis.endTxn, apis.endTxn, apis.txnOffsetCommit, apis.initProducerId])
  const deaf = (await nextExchange(network, 1000, key))?.connection
  if (deaf === undefined) return
  run.count('faults: lost outcomes')
  const end = network.silence((one, direction) => one === deaf && direction === 'responses')
  await run.sleep(run.prng.pick([1500, 4500]))
  end()
}

/** The supervisor takes a process for dead, and starts its successor. The old one may be frozen for a while. */
export const startZombie: Fault = async workload => {
  const { run, ids } = workload
  const id = run.prng.pick(ids)
  const { newest } = id
  if (newest.state !== 'running' || id.processes.length > 2) return
  run.count('faults: zombies')
  const frozen = run.prng.chance(0.5) ? newest.freeze(drawMs(workload)) : null
  id.start()
  await frozen
}

/** Ends a process, often in a transaction, and starts its successor. */
async function replace({ run, ids, network }: ExactlyOnceWorkload, how: 'crashes' | 'stops'): Promise<void> {
  const { prng } = run
  const id = prng.pick(ids)
  const process = id.newest
  await nextExchange(network, 500, prng.pick([apis.produce, apis.txnOffsetCommit]).key, process.name)
  await run.sleep(5 * prng.float())
  if (process.state !== 'running') return
  run.count(`faults: ${how}`)
  if (how === 'crashes') process.crash()
  else await process.close(prng.pick([0, 20, 1000, closeMs]))
  await run.sleep(prng.pick([10, 1000, 1.5 * sessionTimeoutMs]) * prng.float())
  if (process === id.newest) id.start()
}

export const transactionalFaults: readonly Fault[] = [
  workload => replace(workload, 'crashes'),
  workload => replace(workload, 'stops'),
  ...[startZombie, freezeProgram, cutOffProgram],
]
