/** Measures a load on several deployments in turns. A turn is a window in the running load, so it includes the work that follows a write. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Figures } from '../table/figures.ts'
import { createTopic, type Deployment, deleteTopic } from './deployments.ts'
import type { Clients, Load } from './load.ts'
import { eventLoopCpuMs, startCounts, usedCpuMs } from './meter.ts'

export interface Opened extends AsyncDisposable {
  readonly load: Load
  readonly deployment: Deployment
  readonly clients: Clients
}

export const placeOf = (nodes: number): string => (nodes === 1 ? '1 node' : `${nodes} nodes`)
export const cpuRow = ({ name, unit }: Load, nodes: number): string => `${name}, ${placeOf(nodes)}: CPU ${unit.cpu}`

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
export async function during(all: readonly Opened[], work: () => Promise<unknown>): Promise<void> {
  for (const { clients } of all) await clients.run()
  try {
    await work()
  } finally {
    for (const { clients } of all) await clients.pause()
  }
}

/** Of a load that is running. */
export async function measureWindow({ load, deployment, clients }: Opened, ms: number, into: Figures): Promise<void> {
  const sample = async () => ({
    ...(await clients.progress()),
    cpuMs: usedCpuMs(deployment),
    loopMs: eventLoopCpuMs(deployment),
    ms: performance.now(),
  })
  const stopCounts = await startCounts(deployment)
  const before = await sample()
  await sleep(ms)
  const after = await sample()
  const counts = await stopCounts()
  const grown = (part: 'records' | 'requests' | 'cpuMs' | 'loopMs' | 'ms') => after[part] - before[part]
  if (grown('records') === 0) throw new Error(`${deployment.column} acknowledged nothing in ${ms} ms`)
  const { column, nodes } = deployment
  const note = (what: string, value: number) =>
    into.note(`${load.name}, ${placeOf(nodes.length)}: ${what}`, column, value)
  into.note(cpuRow(load, nodes.length), column, (grown('cpuMs') / grown('records')) * load.unit.fromMsPerRecord)
  if (grown('loopMs') > 0)
    note(`event loop, ${load.unit.cpu}`, (grown('loopMs') / grown('records')) * load.unit.fromMsPerRecord)
  if (load.request === 'produce request') note('records/s', (grown('records') / grown('ms')) * 1000)
  note('requests/s', (grown('requests') / grown('ms')) * 1000)
  for (const [name, count] of counts) note(`${name} per ${load.request}`, count / grown('requests'))
  if (after.medianMs !== undefined) note('acknowledgement, median ms', after.medianMs)
  if (after.p99Ms !== undefined) note('acknowledgement, p99 ms', after.p99Ms)
}
