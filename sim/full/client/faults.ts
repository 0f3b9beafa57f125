/**
 * What happens to the programs and their connections. Each function starts a fault, lets it last for a while, and ends
 * it. They only sleep, so they can run beside a fault of the nodes.
 */
import { sessionTimeoutMs } from './group.ts'
import type { Connection, Silence } from './network.ts'
import { closeMs, type Programs } from './programs.ts'
import type { Workload } from './workload.ts'

export type ClientFault<P extends Programs = Workload> = (workload: P) => Promise<void>

/** Some faults end before any timeout, and some outlast a request's and a session's. */
export const drawMs = ({ run }: Programs) =>
  run.prng.pick([200, 2 * sessionTimeoutMs, 3 * sessionTimeoutMs]) * run.prng.float()

async function silence(workload: Programs, what: string, selects: Silence, ms = drawMs(workload)): Promise<void> {
  const { run, network } = workload
  run.count(`faults: ${what}`)
  run.scheduler.note('silence', what, Math.round(ms), 0)
  const end = network.silence(selects)
  await run.sleep(ms)
  end()
}

/** Waits briefly for a connection with a pending request of a random API. Random moments would find only fetches. */
async function busyConnection({ run, network, busyApis }: Programs): Promise<Connection | undefined> {
  const { key } = run.prng.pick(busyApis)
  for (let left = 300; ; left--) {
    const open = [...network.connections].filter(({ closedAtMs }) => closedAtMs === null)
    const busy = open.filter(({ pending }) => left === 0 || pending.some(({ apiKey }) => apiKey === key))
    if (busy.length > 0 || left === 0) return busy.length > 0 ? run.prng.pick(busy) : undefined
    await run.sleep(2)
  }
}

export async function resetConnections(workload: Programs): Promise<void> {
  for (let left = workload.run.prng.between(1, 6); left > 0; left--) {
    const connection = await busyConnection(workload)
    workload.run.count('faults: resets')
    workload.run.scheduler.note('reset', connection?.owner ?? '', connection?.nodeId ?? 0, 0)
    connection?.reset()
    await workload.run.sleep(100 * workload.run.prng.float())
  }
}

/** The node executes the requests of one connection, and the client hears nothing. */
export async function loseResponses(workload: Programs): Promise<void> {
  const chosen = await busyConnection(workload)
  await silence(workload, 'lost responses', (one, direction) => one === chosen && direction === 'responses')
}

/** Holds back what one program sends on its present connections, so that it arrives after the program has gone on. */
export function delayRequests(workload: Programs, ms = drawMs(workload)): Promise<void> {
  const { name } = workload.run.prng.pick(workload.processes)
  const chosen = new Set([...workload.network.connections].filter(({ owner }) => owner === name))
  return silence(workload, 'delayed requests', one => chosen.has(one), ms)
}

export function cutOffProgram(workload: Programs): Promise<void> {
  const { name } = workload.run.prng.pick(workload.processes)
  return silence(workload, 'programs cut off', ({ owner }) => owner === name)
}

/** In half of the cases the other nodes do not hear from the node either, as if it were frozen. */
export function silenceNode(workload: Programs): Promise<void> {
  const { run } = workload
  const [nodeId = 1, ...others] = run.shuffledNodeIds()
  const ms = drawMs(workload)
  const isFrozen = run.prng.chance(0.5)
  if (isFrozen) run.hang(nodeId, others, ms)
  return silence(workload, isFrozen ? 'frozen nodes' : 'unreachable nodes', one => one.nodeId === nodeId, ms)
}

export function freezeProgram(workload: Programs): Promise<void> {
  workload.run.count('faults: frozen programs')
  return workload.run.prng.pick(workload.processes).freeze(drawMs(workload))
}

export async function pauseMember(workload: Workload): Promise<void> {
  const { run, groups } = workload
  const { process, consumer } = run.prng.pick(run.prng.pick(groups).members)
  run.count('faults: pauses')
  process.after(0, () => consumer.pause())
  await run.sleep(1 + drawMs(workload))
  process.after(0, () => consumer.resume())
}

/** Stops a member, or less often a producer, and starts its successor. */
async function replace(workload: Workload, how: 'crashes' | 'hurried stops' | 'graceful stops'): Promise<void> {
  const { run, producers, groups } = workload
  const { prng } = run
  const program = prng.chance(0.25) ? prng.pick(producers) : prng.pick(prng.pick(groups).members)
  if (program.process.state !== 'running') return
  run.count(`faults: ${how}`)
  const timeoutMs = how === 'hurried stops' ? prng.pick([0, 20, 1000]) : closeMs
  if (how === 'crashes') program.process.crash()
  else await ('stop' in program ? program.stop(timeoutMs) : program.close(timeoutMs))
  await run.sleep(prng.pick([10, 1000, 1.5 * sessionTimeoutMs]) * prng.float())
  workload.restart()
}

export const crashProgram: ClientFault = workload => replace(workload, 'crashes')
export const stopInHurry: ClientFault = workload => replace(workload, 'hurried stops')
export const stopGracefully: ClientFault = workload => replace(workload, 'graceful stops')

export const networkFaults = [resetConnections, loseResponses, delayRequests, cutOffProgram, silenceNode]
export const programFaults = [crashProgram, stopInHurry, stopGracefully, freezeProgram, cutOffProgram, pauseMember]
