/** Measures a load on several deployments in turns. */
import { setTimeout as sleep } from 'node:timers/promises'
import { watchIdle } from '../machine.ts'
import { type Figures, inDigits } from '../table/figures.ts'
import { createTopic, type Deployment, deleteTopic } from './deployments.ts'
import type { Clients, Load } from './load.ts'
import { eventLoopCpuMs, lateCpuMs, startCounts, startEvents, usedCpuMs } from './meter.ts'

export interface Opened extends AsyncDisposable {
  readonly load: Load
  readonly deployment: Deployment
  readonly clients: Clients
}

/** Notes the CPU time of a turn, once it is known what the deployment used afterwards. */
type NoteCpu = (lateMs: number) => void

export const rowOf = ({ name }: Load, nodes: number, what: string): string =>
  `${name}, ${nodes === 1 ? '1 node' : `${nodes} nodes`}: ${what}`
export const cpuRow = (load: Load, nodes: number): string => rowOf(load, nodes, `CPU ${load.unit.cpu}`)

export const idleName = 'cores idle, %'

let topics = 0

export async function openLoad(load: Load, deployment: Deployment): Promise<Opened> {
  const topic = `load-${topics++}`
  await createTopic(deployment, topic, load.partitions)
  const clients = await load.open(deployment, topic)
  const close = async () => {
    await clients[Symbol.asyncDispose]()
    await deleteTopic(deployment, topic)
  }
  return { load, deployment, clients, [Symbol.asyncDispose]: close }
}

/** Runs the load for as long as `work` takes. */
export async function during<T>(all: readonly Opened[], work: () => Promise<T>): Promise<T> {
  for (const { clients } of all) await clients.run()
  try {
    return await work()
  } finally {
    for (const { clients } of all) await clients.pause()
  }
}

const levelWindowMs = 30_000
const levelWindowsMax = 10
/** A smaller gain counts as noise. */
const levelShare = 0.97

/**
 * Waits under a running load until the cost of each deployment is level: two windows in a row were not cheaper than its
 * best so far. At a few hundred requests a second, V8 and the JVM need minutes for that.
 */
export async function untilLevel(all: readonly Opened[]): Promise<void> {
  const warm = async ({ load, deployment, clients }: Opened, costs: number[]) => {
    const records = (await clients.progress()).records
    const cpuMs = usedCpuMs(deployment)
    await sleep(levelWindowMs)
    const grown = (await clients.progress()).records - records
    costs.push(((usedCpuMs(deployment) - cpuMs) / grown) * load.unit.fromMsPerRecord)
  }
  const warming = all.map(opened => ({ opened, costs: [] as number[] }))
  for (let window = 0; window < levelWindowsMax && !warming.every(({ costs }) => isLevel(costs)); window++)
    await Promise.all(warming.map(({ opened, costs }) => warm(opened, costs)))
  for (const { opened, costs } of warming) {
    const verdict = isLevel(costs) ? 'level' : 'STILL FALLING'
    console.log(
      `${opened.deployment.column}, warm-up, CPU ${opened.load.unit.cpu}: ${costs.map(inDigits).join(', ')}; ${verdict}`,
    )
  }
}

const isLevel = (costs: readonly number[]): boolean =>
  costs.length > 2 && Math.min(...costs.slice(-2)) >= levelShare * Math.min(...costs.slice(0, -2))

/** A broker writes segment files for `settleMs` after its turn. That is counted while the others have theirs. */
export async function takeTurns<T extends { readonly deployment: Deployment }>(
  all: readonly T[],
  { rounds, settleMs }: { readonly rounds: number; readonly settleMs: number },
  turn: (one: T, round: number) => Promise<NoteCpu>,
): Promise<void> {
  const settling = new Map<T, Promise<void>>()
  for (let round = 0; round < rounds; round++) {
    for (const one of all) {
      await settling.get(one)
      const noteCpu = await turn(one, round)
      const settled = lateCpuMs(one.deployment, settleMs).then(noteCpu)
      // It is awaited later.
      settled.catch(() => undefined)
      settling.set(one, settled)
    }
  }
  await Promise.all(settling.values())
}

export async function measureInTurns(
  all: readonly Opened[],
  { rounds, turnMs }: { readonly rounds: number; readonly turnMs: number },
  into: Figures,
): Promise<void> {
  const settleMs = all[0]?.load.settleMs ?? 0
  // What the warm-up has left to do belongs to no turn.
  await sleep(settleMs)
  await takeTurns(all, { rounds, settleMs }, one => measureWindow(one, () => during([one], () => sleep(turnMs)), into))
}

/** All deployments have the load together, and are measured from 5 to 15 s after it. Their clients stay connected. */
export async function measureIdle(
  all: readonly Opened[],
  { rounds, turnMs }: { readonly rounds: number; readonly turnMs: number },
  into: Figures,
): Promise<void> {
  const settleMs = 5000
  const seconds = 10
  const measure = async ({ load, deployment }: Opened) => {
    const { column, nodes } = deployment
    const note = (what: string, total: number) =>
      into.note(rowOf(load, nodes.length, `idle afterwards, ${what} a second`), column, total / seconds)
    const stopEvents = await startEvents(nodes.map(({ pid }) => pid))
    const cpuMs = usedCpuMs(deployment)
    const loopMs = eventLoopCpuMs(deployment)
    await sleep(seconds * 1000)
    note('CPU ms', usedCpuMs(deployment) - cpuMs)
    note('event loop ms', eventLoopCpuMs(deployment) - loopMs)
    for (const [name, count] of await stopEvents()) note(name, count)
  }
  for (let round = 0; round < rounds; round++) {
    await during(all, () => sleep(turnMs))
    await sleep(settleMs)
    await Promise.all(all.map(measure))
  }
}

/** Counts what a deployment does while `window` runs. */
export async function measureWindow(opened: Opened, window: () => Promise<unknown>, into: Figures): Promise<NoteCpu> {
  const { load, deployment, clients } = opened
  const sample = async () => ({
    ...(await clients.progress()),
    cpuMs: usedCpuMs(deployment),
    loopMs: eventLoopCpuMs(deployment),
    ms: performance.now(),
  })
  const stopCounts = await startCounts(deployment)
  const before = await sample()
  const idleSince = watchIdle()
  await window()
  const idleShare = idleSince()
  const after = await sample()
  const counts = await stopCounts()
  const grown = (part: 'records' | 'requests' | 'cpuMs' | 'loopMs' | 'ms') => after[part] - before[part]
  const { column, nodes } = deployment
  if (grown('records') === 0) throw new Error(`${column} acknowledged nothing in its turn`)
  const note = (what: string, value: number) => into.note(rowOf(load, nodes.length, what), column, value)
  const inUnit = (ms: number) => (ms / grown('records')) * load.unit.fromMsPerRecord
  if (grown('loopMs') > 0) note(`event loop, ${load.unit.cpu}`, inUnit(grown('loopMs')))
  if (load.request === 'produce request') note('records/s', (grown('records') / grown('ms')) * 1000)
  note('requests/s', (grown('requests') / grown('ms')) * 1000)
  note(idleName, idleShare * 100)
  for (const [name, count] of counts) note(`${name} per ${load.request}`, count / grown('requests'))
  if (after.medianMs !== undefined) note('median ms', after.medianMs)
  if (after.p99Ms !== undefined) note('p99 ms', after.p99Ms)
  return lateMs => into.note(cpuRow(load, nodes.length), column, inUnit(grown('cpuMs') + lateMs))
}
