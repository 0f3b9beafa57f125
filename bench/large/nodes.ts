/** Three nodes of tidelog or of Apache Kafka, behind the few actions that the cluster probe takes. */
import { existsSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { ApacheKafka } from '../../conformance/apache-kafka/start.ts'
import { Machines } from '../../test/support/machines.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { cpuMs, endedChildrenCpuMs } from '../process.ts'
import { startKafkas } from '../systems/brokers.ts'
import { type Setup, stepMsMax } from './probe.ts'

export interface Node {
  readonly nodeId: number
  readonly port: number
  readonly pid: () => number
  readonly start: () => Promise<unknown>
  readonly stop: () => Promise<unknown>
  readonly kill: () => Promise<unknown>
}

export async function startNodes(setup: Setup, stack: AsyncDisposableStack): Promise<Node[]> {
  return setup.checkout === null ? kafkaNodes(stack) : tidelogNodes(setup.checkout, setup, stack)
}

/** The CPU time of all nodes, including their processes that have ended. */
export function cpuMsOfAll(nodes: readonly Node[]): number {
  const running = nodes.map(node => node.pid()).filter(pid => existsSync(`/proc/${pid}`))
  return running.reduce((sum, pid) => sum + cpuMs(pid), endedChildrenCpuMs())
}

async function tidelogNodes(checkout: string, { diskless, logs, size }: Setup, stack: AsyncDisposableStack) {
  const dir = stack.use(await tempDir())
  const flags = diskless ? ['--store', join(dir.path, 'store')] : []
  const cluster = stack.use(await Machines.layOut({ dir: dir.path, canBeCut: false, flags }))
  for (const node of cluster.nodes) node.options = { ...node.options, program: join(checkout, 'bin', 'tidelog') }
  if (logs !== undefined) {
    await mkdir(logs, { recursive: true })
    for (const node of cluster.nodes)
      stack.defer(() => writeFile(join(logs, `${basename(checkout)}-${size}-node-${node.nodeId}.log`), node.said))
  }
  await cluster.startAll()
  return cluster.nodes.map(
    (node): Node => ({
      nodeId: node.nodeId,
      port: node.port,
      pid: () => node.process.pid,
      start: async () => node.spawn(),
      stop() {
        node.process.signal('SIGTERM')
        return node.process.ended(stepMsMax)
      },
      kill: () => node.kill(),
    }),
  )
}

async function kafkaNodes(stack: AsyncDisposableStack): Promise<Node[]> {
  return (await startKafkas()).map((kafka, index) => {
    stack.defer(() => kafka.kill().then(() => kafka.stop()))
    return kafkaNode(index + 1, kafka)
  })
}

export const kafkaNode = (nodeId: number, kafka: ApacheKafka): Node => ({
  nodeId,
  port: kafka.port,
  pid: () => kafka.pid,
  start: () => kafka.startAgain(stepMsMax),
  stop: () => kafka.shutDown(stepMsMax),
  kill: () => kafka.kill(),
})
