/**
 * For how long the work that grows with the metadata holds the event loop, and what an idle controller costs.
 *
 *     node bench/metadata.ts [--partitions N] [--segments N]
 *
 * In this process, on the metadata of three nodes, by the CPU time of the main thread. 2,000 partitions and 200,000 segments by default.
 */
import { parseArgs } from 'node:util'
import { crc32c } from '../src/base/crc32c.ts'
import type { NodeId } from '../src/base/ids.ts'
import { control, createController } from '../src/cluster/control/controller.ts'
import { createGrantor, grantorStep } from '../src/cluster/control/liveness.ts'
import { redundancyOf } from '../src/cluster/redundancy.ts'
import * as snapshots from '../src/cluster/snapshot.ts'
import { id } from '../src/cluster/testing/cluster.ts'
import { largeCluster } from '../src/cluster/testing/large.ts'
import type { Steps } from '../src/io/steps.ts'
import { encodeWhole } from '../src/log/disk/whole-file.ts'
import { nodeSettings } from '../src/node/settings.ts'
import { encodeClusterSnapshot } from '../src/objects/metadata-snapshot.ts'
import { printMachine } from './machine.ts'

const { values } = parseArgs({
  options: { partitions: { type: 'string', default: '2000' }, segments: { type: 'string', default: '200000' } },
})
const partitions = Number(values.partitions)

function cpuMsOf(work: () => unknown): number {
  const before = process.threadCpuUsage()
  work()
  const { user, system } = process.threadCpuUsage(before)
  return (user + system) / 1000
}

function measure<T>(what: string, steps: Steps<T>): T {
  const turns: number[] = []
  let step = { done: false } as IteratorResult<void, T>
  while (step.done !== true) turns.push(cpuMsOf(() => (step = steps.next())))
  const all = turns.reduce((sum, ms) => sum + ms)
  console.log(
    `${what}: the longest of ${turns.length} turns ${Math.max(...turns).toFixed(0)} ms, all ${all.toFixed(0)} ms`,
  )
  return step.value
}

const once = (what: string, work: () => unknown) => console.log(`${what}: ${cpuMsOf(work).toFixed(0)} ms`)

printMachine()
const built = largeCluster(partitions, Number(values.segments) / partitions).metadata
const state = measure('encoding a snapshot', snapshots.encodeMetadataInSteps(built))
const file = { lastIndex: 1, lastTerm: 1, term: 1, votedFor: 1, membership: [], state }
once(`its ${(state.length / 1e6).toFixed(0)} MB for the file`, () => [
  crc32c(state),
  encodeWhole(snapshots.metadataFile, file),
])
once('the same for the store', () => encodeClusterSnapshot(id(1) as never, file, []))
let metadata = built
once('restoring a snapshot, as at a start', () => (metadata = snapshots.decodeMetadata(state)))

function* firstChecksum(): Steps<void> {
  while (metadata.checksumIfQuick() === null) yield
}
measure('the first checksum', firstChecksum())

const records = [...metadata.topics.values()].flatMap(topic => topic.partitions)
const wallMs = Date.now()
for (const record of records) redundancyOf(record, metadata.nodes, wallMs)
const withOneDown = new Map([...metadata.nodes].map(([nodeId, node]) => [nodeId, { ...node, isUp: nodeId !== 3 }]))
once('counting all replicas when a node has failed', () => records.map(one => redundancyOf(one, withOneDown, wallMs)))

const controller = createController(nodeSettings.controller)
const grantor = createGrantor(nodeSettings.liveness)
grantorStep(grantor, { type: 'lead', nowMs: 0, nodes: [1, 2, 3] as NodeId[] })
let nowMs = 0
function* rounds(seconds: number): Steps<void> {
  for (const untilMs = nowMs + 1000 * seconds; nowMs < untilMs; nowMs += nodeSettings.controlMs) {
    control(controller, { metadata, grantor, nowMs, wallMs })
    yield
  }
}
measure('the first minute of a new controller', rounds(60))
console.log(`an idle controller: ${(cpuMsOf(() => [...rounds(60)]) / 60).toFixed(2)} ms a second`)
