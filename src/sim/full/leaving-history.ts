/** Topics with sealed segments that a scenario writes itself, and what becomes of replicas: by the metadata, and on the disks. */
import type { NodeId } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { isArchived, isGivenUp, type PartitionId, type Segment } from '../../chain/segment.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { startLimitMs } from './cluster.ts'
import type { NodesRun } from './run.ts'
import { DiskContents, isInStore } from './stored-batches.ts'

export async function createHistory(run: NodesRun, name: string, replicationFactor: number): Promise<void> {
  const configs = new Map([['retention.ms', '-1']])
  const spec = { name, partitions: run.nodeIds.length, replicationFactor, configs }
  await run.complete(run.prng.pick(run.engines).createTopic(spec), startLimitMs)
  for (let round = 0; round < 3; round++) await writeSegments(run, name)
}

/** One more sealed segment in each partition that has a leader. */
export async function writeSegments(run: NodesRun, name: string): Promise<void> {
  const led = () =>
    run.engines.flatMap(engine =>
      (engine.topicByName(name)?.partitions ?? []).filter(one => one.isReady).map(partition => ({ engine, partition })),
    )
  await run.poll(() => led().length === run.engines[0]?.topicByName(name)?.partitions.length, 50, 5000)
  const bytes = buildBatch([{ value: 'x'.repeat(2000) }])
  for (const { partition } of led())
    partition.append({ header: readBatchHeader(bytes), bytes: ropeOf(Buffer.from(bytes)) }, -1)
  await run.pass(150)
  for (const { engine, partition } of led()) void engine.seal(partition.topicId, partition.index).catch(() => {})
  await run.pass(150)
}

export interface Sealed {
  readonly name: string
  readonly partition: PartitionId
  readonly segment: Segment
}

/** Those with retained records. */
export function sealedSegments({ metadata }: NodesRun): Sealed[] {
  return [...(metadata?.topics.values() ?? [])].flatMap(({ id: topicId, name, isDeleting, partitions }) =>
    (isDeleting ? [] : partitions).flatMap(({ chain, logStartOffset }, index) =>
      chain
        .filter(one => one.state === 'sealed' && !isGivenUp(one) && one.bytes > 0 && (one.end ?? 0) > logStartOffset)
        .map(segment => ({ name: `${name}-${index}`, partition: { topicId, index }, segment })),
    ),
  )
}

/** Segments that are neither in the object store nor on the disk of any other machine. */
export function onNoOtherDisk(run: NodesRun, nodeId: number): Sealed[] {
  const { bucket, clusterId, machines } = run
  const disks = [...machines.values()].filter(one => one.nodeId !== nodeId).map(({ files }) => new DiskContents(files))
  return sealedSegments(run).filter(
    ({ partition, segment }) =>
      !disks.some(disk => disk.has(partition, segment, segment.end as number)) &&
      (bucket === null || !isInStore(bucket, clusterId, partition, segment)),
  )
}

/** Counts the whole copies that are made from now on. `look` is to be called after every event. */
export class Copies {
  readonly made: { readonly to: NodeId; readonly segment: Segment }[] = []
  /** Replicas that have been seen, of segments that the object store lacked then. */
  readonly outsideStore: { readonly nodeId: NodeId; readonly bytes: number }[] = []
  readonly #run: NodesRun
  #replicas = new Map<number, readonly NodeId[]>()
  #applied = -1

  constructor(run: NodesRun) {
    this.#run = run
    this.look()
  }

  get bytes(): number {
    return this.made.reduce((sum, { segment }) => sum + segment.bytes, 0)
  }

  look(): void {
    const applied = this.#run.metadata?.applied ?? -1
    if (applied === this.#applied) return
    this.#applied = applied
    for (const { segment } of sealedSegments(this.#run)) {
      const before = this.#replicas.get(segment.id)
      const now = segment.replicas.map(({ nodeId }) => nodeId)
      this.#replicas.set(segment.id, now)
      for (const nodeId of now) {
        if (before === undefined && !isArchived(segment)) this.outsideStore.push({ nodeId, bytes: segment.bytes })
        if (before?.includes(nodeId) === false) this.made.push({ to: nodeId, segment })
      }
    }
  }
}
