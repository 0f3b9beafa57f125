/**
 * The CPU time and the wake-ups of the nodes of an idle cluster.
 *
 *     node bench/idle.ts [--nodes N] [--seconds N] [--against DIR]
 *
 * Three nodes by default, with one topic that nobody uses. With `--against` a cluster of that checkout runs at the same time, so that
 * both feel the same load of the machine. The median node is a follower, or a learner in a cluster of twelve. Linux.
 */
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { apis } from '../src/wire/api-keys.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { Machines } from '../test/support/machines.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { median, printMachine } from './machine.ts'
import { exactCpuMs } from './process.ts'

/** Until connections are idle, and the compiler has done most of its work. */
const settleMs = 20_000

const { values } = parseArgs({
  options: {
    nodes: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '30' },
    against: { type: 'string' },
  },
})
const seconds = Number(values.seconds)

async function measure(checkout: string): Promise<void> {
  await using dir = await tempDir()
  await using cluster = await Machines.layOut({ dir: dir.path, nodes: Number(values.nodes), canBeCut: false })
  for (const node of cluster.nodes) node.options = { ...node.options, program: join(checkout, 'bin', 'tidelog') }
  await cluster.startAll()
  await createTopic(cluster.node(1).port)
  await sleep(settleMs)
  const pids = cluster.nodes.map(({ process }) => process.pid)
  const rates = async (read: (pid: number) => number) => {
    const before = pids.map(read)
    await sleep(seconds * 1000)
    return pids.map((pid, i) => (read(pid) - (before[i] as number)) / seconds)
  }
  const [cpuMs, wakeUps] = await Promise.all([rates(exactCpuMs), rates(wakeUpsOf)])
  const text = (all: number[], digits: number) =>
    `${median(all).toFixed(digits)} (busiest node ${Math.max(...all).toFixed(digits)})`
  console.log(`${checkout}\n  each second: ${text(cpuMs, 1)} ms of CPU, ${text(wakeUps, 0)} wake-ups`)
}

async function createTopic(port: number): Promise<void> {
  await using client = await KafkaClient.connect(port)
  const topic = { name: 'tides', numPartitions: 12, replicationFactor: 3, assignments: [], configs: [] }
  const { topics } = await client.call(apis.createTopics, 7, { topics: [topic], timeoutMs: 30_000 })
  if (topics[0]?.errorCode !== 0) throw new Error(`the topic was not created: ${topics[0]?.errorMessage}`)
}

/** Of the event loop. */
function wakeUpsOf(pid: number): number {
  return Number(/^voluntary_ctxt_switches:\s+(\d+)$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1])
}

printMachine()
const checkouts = [join(import.meta.dirname, '..'), ...(values.against === undefined ? [] : [resolve(values.against)])]
await Promise.all(checkouts.map(measure))
