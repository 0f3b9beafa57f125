/**
 * Verifies the health check. "Healthy" means that any one node may be lost. Whenever a node reports "healthy", this is
 * checked against the disks and the object store:
 *
 * - Every retained record of a replicated topic is on two disks or in the object store.
 * - Every open segment could be recovered without any one disk.
 * - The metadata quorum survives the loss of any one disk.
 *
 * The list of segments comes from the metadata, but their locations come from the disks themselves.
 */

import { fenceQuorumOf, isDiskless, isGivenUp, type PartitionId, type Segment } from '../../src/chain/segment.ts'
import type { Metadata } from '../../src/cluster/metadata.ts'
import { viewCluster, viewCurrentCluster } from '../../src/engine/health/cluster-view.ts'
import type { NodesCluster } from './cluster.ts'
import type { Machine } from './machine.ts'
import { DiskContents, isInStore, pathOfSegment } from './stored-batches.ts'

const watchMs = 100
/** The interval at which the disks are reread while the metadata does not change. */
const rereadMs = 1000
/**
 * The time for a lease to expire plus an election. Before it has passed, a node cannot know that another node has lost
 * its disk.
 */
const noticeMs = 3000

interface Disk {
  readonly machine: Machine
  readonly contents: DiskContents
}

export class Health {
  readonly #cluster: NodesCluster
  #judged = ''

  constructor(cluster: NodesCluster) {
    this.#cluster = cluster
  }

  /** Polls the nodes' health round-robin until the run ends. */
  watch(turn = 0): void {
    const { scheduler, nodeIds } = this.#cluster
    this.#cluster.spawn(() => this.isHealthyAt(nodeIds[turn % nodeIds.length] as number))
    scheduler.after(watchMs, () => this.watch(turn + 1))
  }

  /** Returns whether `tidelog cluster health` reports "healthy" at this node. If it does, the claim is verified. */
  async isHealthyAt(nodeId: number): Promise<boolean> {
    const cluster = this.#cluster
    const incarnation = cluster.machines.get(nodeId)?.incarnation
    if (incarnation?.isServing !== true || incarnation.engine === null) return false
    const { engine } = incarnation
    const { status } = await viewCurrentCluster(engine, () => engine.topics(), 0)
    if (status !== 'healthy' || !incarnation.isServing) return false
    const { metadata } = engine.node
    const isNews = ({ nodeId: other, diskId, formattedAtMs }: Machine) =>
      other !== nodeId &&
      metadata.nodes.get(other)?.diskId !== diskId &&
      cluster.scheduler.nowMs < formattedAtMs + noticeMs
    if ([...cluster.machines.values()].some(isNews)) return false
    const why = this.#whyNotSafe(metadata)
    if (why !== null) cluster.broken('healthy, and no node may be lost', `node ${nodeId} says healthy; ${why}`)
    return true
  }

  /** The bytes of sealed segments that must still be copied for full replication: the maximum that any node reports. */
  get missingBytes(): number {
    return Math.max(0, ...this.#cluster.engines.map(engine => viewCluster(engine, engine.topics(), 0).missingBytes))
  }

  /** The problems that each node reports, as readable text. */
  get problems(): string {
    const told = this.#cluster.engines.map(engine => {
      const { status, problems, affected } = viewCluster(engine, engine.topics(), 3)
      const details = affected.map(({ topic, partition, why }) => `${topic}-${partition.index}: ${why}`)
      return `node ${engine.nodeId} says ${status}: ${[...problems.map(({ message }) => message), ...details].join('; ')}`
    })
    return told.join('\n')
  }

  /**
   * Describes why the loss of one node would not be survived, or returns null if it would. `known` is the responding
   * node's metadata: that node cannot vouch for a replication factor that it has not yet seen.
   */
  #whyNotSafe(known: Metadata): string | null {
    const { metadata, machines, scheduler } = this.#cluster
    if (metadata === null) return null
    const diskIds = [...machines.values()].map(({ diskId }) => diskId)
    const state = `${known.applied} ${metadata.applied} ${diskIds} ${Math.floor(scheduler.nowMs / rereadMs)}`
    if (state === this.#judged) return null
    this.#judged = state
    this.#cluster.count('healthy answers judged')
    const disks = [...machines.values()].map(machine => ({ machine, contents: new DiskContents(machine.files) }))
    const replicated = [...metadata.topics.values()].filter(
      ({ id, isDeleting }) => !isDeleting && (known.topics.get(id)?.replication.replicas ?? 1) > 1,
    )
    for (const { id: topicId, name, partitions } of replicated) {
      for (const [index, { chain, logStartOffset }] of partitions.entries()) {
        for (const segment of chain) {
          const why = this.#whyAtRisk({ topicId, index }, segment, logStartOffset, disks)
          if (why !== null) return `segment ${segment.id} of ${name}-${index} ${why}`
        }
      }
    }
    return replicated.length === 0 ? null : this.#whyNoQuorum()
  }

  #whyAtRisk(partition: PartitionId, segment: Segment, logStart: number, disks: readonly Disk[]): string | null {
    const { bucket, clusterId, engines } = this.#cluster
    const watermarks = engines.map(engine => engine.topicById(partition.topicId)?.partitions[partition.index])
    const end = segment.end ?? Math.max(0, ...watermarks.map(one => one?.highWatermark ?? 0))
    if (segment.state === 'deleting' || isGivenUp(segment) || end <= Math.max(segment.base, logStart)) return null
    // A segment with `tidelog.flush=store` needs no disk. The scenarios that wipe disks check its durability.
    if (isDiskless(segment)) return null
    if (segment.sealReason === 'compaction' && segment.bytes === 0) return null
    const path = pathOfSegment(partition, segment)
    // A corrupted file counts as present, because a node cannot know of corruption before it reads the file.
    const holders = disks.filter(
      ({ machine, contents }) => machine.corrupted.has(path) || contents.has(partition, segment, end),
    )
    if (holders.length < 2 && (bucket === null || !isInStore(bucket, clusterId, partition, segment))) {
      return `(offsets ${segment.base} to ${end}) is on the disks of nodes [${holders.map(({ machine }) => machine.nodeId)}] only`
    }
    const left = segment.replicas.filter(replica => this.#hasDisk(replica)).length - 1
    if (segment.end !== null || left >= fenceQuorumOf(segment)) return null
    return `is open, and its recovery needs ${fenceQuorumOf(segment)} of the ${left + 1} disks that are left of its replicas`
  }

  #whyNoQuorum(): string | null {
    const [newest] = this.#cluster.engines.map(({ raft }) => raft).sort((a, b) => b.commit - a.commit)
    // No quorum of two nodes survives the loss of either; `cluster recover` then keeps their records.
    if ([...(this.#cluster.metadata?.nodes.values() ?? [])].filter(({ state }) => state !== 'lost').length < 3)
      return null
    const voters = newest?.membership.filter(({ role }) => role === 'voter') ?? []
    const there = voters.filter(voter => this.#hasDisk(voter))
    if (2 * (there.length - 1) > voters.length) return null
    return `of ${voters.length} voters of the metadata quorum only nodes [${there.map(({ nodeId }) => nodeId)}] have their disks`
  }

  #hasDisk({ nodeId, diskId }: { readonly nodeId: number; readonly diskId: string }): boolean {
    return this.#cluster.machines.get(nodeId)?.diskId === diskId
  }
}
