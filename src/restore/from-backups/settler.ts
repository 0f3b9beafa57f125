/**
 * Settles the partitions of a node that was restored from a backup, each by itself:
 *
 *     unsettled ──► ask all nodes ──► plan ─┬─ settled ──► released: replication may drop replicas, and answers fences
 *                        ▲                  ├─ change ───► restoreChain ─┐
 *                        └──────────────────┴─ wait ─────────────────────┘
 *
 * Every restored node does this for the partitions that concern it, and their commands are conditional. A partition gets
 * no leader before the replicas of its open segment have released it.
 */
import type { NodeId, TopicId } from '../../base/ids.ts'
import type { Partition, PartitionKey } from '../../chain/segment.ts'
import { isReplica, isSurelyCompacted, type PartitionId, partitionKey } from '../../chain/segment.ts'
import { isLost } from '../../cluster/chain-changes.ts'
import { auditTopicName, internalTopicNames } from '../../cluster/commands.ts'
import { hasStorageRole } from '../../cluster/eligibility.ts'
import type { NodeIdentity } from '../../cluster/identity.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { noDisk } from '../../cluster/peer-records.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { Clock } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import type { LogStore } from '../../log/log-store.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import { type NodeProblem, nodesText } from '../../wire/internal/cluster-findings.ts'
import type { AskNode } from '../../wire/internal/peer-api.ts'
import { metadataAtStart } from '../metadata-at-start.ts'
import { MissingRecordsLogger } from '../missing-records.ts'
import type { RestoreService } from '../requests.ts'
import { type InventoryRequest, type InventoryResponse, inventoryApi } from '../requests.ts'
import type { Inventory } from './backups.ts'
import { inventoryOf, loadOwnMetadata, removeOwnMetadata, saveOwnMetadata } from './inventory.ts'
import { type Change, type PlanInput, planRestore } from './plan.ts'
import { RestoreReport } from './report.ts'
import { UnsavedChains, unlessTransient } from './unsaved-chains.ts'

export interface RestoreSettlerDeps {
  readonly clock: Clock
  readonly store: LogStore
  readonly node: () => Node
  readonly others: () => { readonly ask?: AskNode } | null
  readonly replicas: LocalReplicas
  readonly settingsOf: (topicId: TopicId) => TopicSettings
  readonly saveMetadata: () => Promise<void>
  readonly warn: (message: string) => void
  readonly fail: (error: unknown) => void
}

/** One request covers at most this many partitions, and no further one once it has this many segments. */
const request = { partitionsMax: 200, segmentsMax: 5000 }
const responseMsMax = 10_000
/** The pause between two rounds grows from the first value to the second while nothing changes. */
const pauseMs = { min: 50, max: 1000 }
/** No plan is carried out without a node that counts as up, until the node has been silent for this long. */
const silentMsMax = 10_000
const namedMax = 3

export class RestoreSettler implements RestoreService {
  readonly #deps: RestoreSettlerDeps
  readonly #lifetime: ServiceLifetime
  /** The metadata in this node's backup. Null if there is nothing to settle. */
  #own: Metadata | null = null
  #missing: MissingRecordsLogger | null = null
  /** Null before `start`, when all partitions count as unsettled. */
  #unsettled: Map<PartitionKey, PartitionId> | null = null
  /** Partitions that need no change, and whose unlisted replicas this node no longer offers. */
  readonly #withdrawn = new Set<PartitionKey>()
  readonly #unsaved: UnsavedChains
  readonly #waiting = new Set<PartitionKey>()
  /** Since when each node has sent no inventory. */
  readonly #absentSinceMs = new Map<NodeId, number>()

  constructor(deps: RestoreSettlerDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    this.#unsaved = new UnsavedChains(this.#lifetime, deps.saveMetadata, deps.fail)
  }

  /**
   * Finds out whether there is a restore to settle, from this start or an earlier one. Call it before the identity
   * records the first start from a backup, and before Raft changes its `log`.
   */
  async open(log: Node['log'], { segmentIdBefore }: NodeIdentity, isRestored: boolean): Promise<void> {
    const { store } = this.#deps
    // At the first start, a snapshot may still have the file of an earlier restore.
    this.#own = isRestored && segmentIdBefore < 0 ? null : await loadOwnMetadata(store.io.disk)
    if (this.#own !== null || !isRestored) return
    const own = metadataAtStart(log, [])
    await store.whenRoom(() => saveOwnMetadata(store.io.disk, own))
    this.#own = own
    this.#deps.warn(
      'this node starts from a backup: records written after the earliest backup of the cluster may be missing, and each node logs those that its own backup has. To lose the fewest, start all nodes within 10 s of each other, or the newest backup first',
    )
  }

  readonly isUnsettled = (id: PartitionId): boolean =>
    this.#own !== null && (this.#unsettled?.has(partitionKey(id)) ?? true)

  /** Call on every node: one that comes late may change a partition that already runs. */
  readonly onChainRestored = (id: PartitionId): void => this.#unsaved.add(partitionKey(id))

  /** Call once the new generation has begun. */
  start(): void {
    const own = this.#own
    if (own === null) return
    this.#missing = new MissingRecordsLogger(this.#deps, own, this.#deps.replicas.restored(true))
    this.#missing.check()
    this.#run(own).catch(error => this.#lifetime.isOver || this.#deps.fail(error))
  }

  close(): void {
    this.#lifetime.end()
    this.#missing?.close()
  }

  async inventory({ partitions: ids }: InventoryRequest): Promise<InventoryResponse> {
    const node = this.#deps.node()
    const isReady = node.isRegistered && !node.awaitsNewGeneration && (await node.catchUp())
    const sources = { node, replicas: this.#deps.replicas, own: this.#own }
    const partitions: InventoryResponse['partitions'][number][] = []
    for (const id of isReady ? ids : [])
      partitions.push(await inventoryOf(sources, id, this.isUnsettled(id) && !this.#withdrawn.has(partitionKey(id))))
    return { node: node.peer, partitions }
  }

  problems(): NodeProblem[] {
    if (this.#own === null || this.#unsettled?.size === 0) return []
    const self = this.#deps.node().peer.nodeId
    const waiting = [...(this.#unsettled ?? [])].flatMap(([key, id]) => (this.#waiting.has(key) ? [id] : []))
    const absent = [...this.#absentSinceMs.keys()].sort((a, b) => a - b)
    if (waiting.length === 0 || absent.length === 0) {
      const message = `node ${self} is still checking the replicas in its backup`
      return [{ code: 'CATCHING_UP', message, places: [], total: 0 }]
    }
    const commands = absent.map(nodeId => `tidelog cluster remove ${nodeId} --dead --accept-data-loss`).join(' and ')
    const message = `the restore at node ${self} waits for ${nodesText(absent)}, whose backup may have missing records. Restore and start it, or give it up with ${commands}`
    const places = waiting.slice(0, namedMax).map(id => ({ topic: this.#topicOf(id), text: this.#nameOf(id) }))
    return [{ code: 'RESTORE_WAITING', message, places, total: waiting.length }]
  }

  async #run(own: Metadata): Promise<void> {
    const node = this.#deps.node()
    while (!(await node.catchUp())) await this.#lifetime.sleep(pauseMs.min)
    const all = node.metadata.allPartitions()
    const unsettled = new Map(all.filter(id => this.#concerns(own, id)).map(id => [partitionKey(id), id]))
    this.#unsettled = unsettled
    node.partitions.release(all, [])
    for (let waitMs = pauseMs.min; unsettled.size > 0; waitMs = Math.min(2 * waitMs, pauseMs.max)) {
      const report = new RestoreReport()
      for (const ids of inRequests(node.metadata, [...unsettled.values()]))
        await this.#settle(ids, report).catch(unlessTransient)
      report.log(this.#deps.warn)
      if (report.hasChanges || !this.#unsaved.isEmpty) waitMs = pauseMs.min
      if (unsettled.size > 0) await this.#lifetime.sleep(waitMs)
    }
    await this.#finish()
  }

  #concerns(own: Metadata, id: PartitionId): boolean {
    const { node, replicas } = this.#deps
    const { metadata, peer } = node()
    const segments = [...(metadata.partition(id)?.chain ?? []), ...(own.partition(id)?.chain ?? [])]
    return segments.some(one => isReplica(one, peer) || replicas.find(one.id) || replicas.staged.has(one.id))
  }

  async #settle(ids: readonly PartitionId[], report: RestoreReport): Promise<void> {
    const node = this.#deps.node()
    if (!(await node.catchUp())) return
    // The versions are read first, so that no command rests on an offer that was withdrawn before its version.
    const partitions = ids.map(id => node.metadata.partition(id))
    const responses = await this.#askAll(ids)
    const absent = [...this.#absentSinceMs.keys()]
    if (absent.includes(node.peer.nodeId)) return
    const settling = ids.map(async (id, i) => {
      const [partition, key] = [partitions[i] ?? null, partitionKey(id)]
      this.#waiting.delete(key)
      if (partition === null) return this.#release(id)
      const inventories = responses.map(one => ({ ...one.partitions[i], node: one.node }) as Inventory)
      const plan = planRestore(this.#inputOf(id, partition, inventories, absent))
      if (plan.kind === 'settled') await this.#withdraw(id, partition)
      else if (plan.kind === 'change') await this.#change(id, partition, plan, report)
      else this.#waiting.add(key)
    })
    await Promise.all(settling.map(one => one.catch(unlessTransient)))
  }

  /** Returns the responses, and notes which nodes have sent none. */
  async #askAll(partitions: readonly PartitionId[]): Promise<InventoryResponse[]> {
    const { clock, others } = this.#deps
    const { metadata, peer, connectedPeers } = this.#deps.node()
    const members = [...metadata.nodes].filter(([, node]) => node.diskId !== noDisk)
    const asking = members.map(async ([nodeId, { diskId }]) => {
      const isConnected = connectedPeers.some(one => one.nodeId === nodeId)
      const response =
        nodeId === peer.nodeId
          ? await this.inventory({ partitions })
          : isConnected && (await others()?.ask?.(nodeId, inventoryApi, { partitions }, responseMsMax))
      return response && response.node.diskId === diskId && response.partitions.length > 0 ? [response] : []
    })
    const responses = (await this.#lifetime.within(() => Promise.all(asking))).flat()
    const absent = members.filter(
      ([nodeId, node]) =>
        (hasStorageRole(node) || nodeId === peer.nodeId) && !responses.some(one => one.node.nodeId === nodeId),
    )
    const since = absent.map(([nodeId]) => [nodeId, this.#absentSinceMs.get(nodeId) ?? clock.monotonicMs()] as const)
    this.#absentSinceMs.clear()
    for (const [nodeId, sinceMs] of since) this.#absentSinceMs.set(nodeId, sinceMs)
    return responses
  }

  #inputOf(id: PartitionId, partition: Partition, inventories: Inventory[], absent: NodeId[]): PlanInput {
    const { clock, node, settingsOf } = this.#deps
    const [topic, { compacts, deleteRetentionMs }] = [this.#topicOf(id), settingsOf(id.topicId)]
    const isStateLog = internalTopicNames.has(topic) && topic !== auditTopicName
    const wasCompacted = compacts || partition.chain.some(segment => isSurelyCompacted(partition, segment))
    return {
      ...{ partition, inventories, absent, isStateLog },
      nodes: node().metadata.nodes,
      nowMs: clock.nowMs(),
      deleteRetentionMs: wasCompacted && !isStateLog ? deleteRetentionMs : null,
    }
  }

  async #change(id: PartitionId, before: Partition, change: Change, report: RestoreReport): Promise<void> {
    const [node, nowMs] = [this.#deps.node(), this.#deps.clock.monotonicMs()]
    const isComing = ([nodeId, sinceMs]: [NodeId, number]) =>
      node.metadata.nodes.get(nodeId)?.isUp === true && nowMs - sinceMs < silentMsMax
    if ([...this.#absentSinceMs].some(isComing)) return
    const about = { topicId: id.topicId, partition: id.index }
    const outcome = await node.propose({ do: 'restoreChain', ...about, ...change.command })
    report.add(this.#nameOf(id), before, change, outcome)
  }

  /**
   * Releases a partition that needs no change. If this node will drop a replica, it first stops offering that, and
   * raises the partition's version. Another node, which has not heard from the same nodes, may be about to choose it.
   */
  async #withdraw(id: PartitionId, planned: Partition): Promise<void> {
    if (this.#unsaved.has(partitionKey(id))) return
    const node = this.#deps.node()
    const isAsPlanned = () => node.metadata.partition(id)?.chain === planned.chain
    const listed = new Set(planned.chain.filter(one => isReplica(one, node.peer)).map(one => one.id))
    const { offers } = await inventoryOf({ node, replicas: this.#deps.replicas, own: this.#own }, id, true)
    let isSafe = offers.every(offer => listed.has(offer.id))
    this.#withdrawn.add(partitionKey(id))
    try {
      while (!isSafe && isAsPlanned()) {
        const { version, logStartOffset: offset } = node.metadata.partition(id) as Partition
        const about = { topicId: id.topicId, partition: id.index, version }
        if ((await node.propose({ do: 'advanceStart', ...about, offset })).ok) isSafe = true
      }
      if (isSafe) this.#release(id)
    } finally {
      this.#withdrawn.delete(partitionKey(id))
    }
  }

  /** Drops the replicas that the metadata does not list, unless they have offsets that are reported as lost. */
  #release(id: PartitionId): void {
    const node = this.#deps.node()
    if (this.#unsaved.has(partitionKey(id))) return
    const chain = node.metadata.partition(id)?.chain ?? []
    const [listed, lost] = [new Set(chain.map(one => one.id)), chain.filter(one => isLost(one, node.metadata))]
    const unused = [...(node.chain?.partitions.get(partitionKey(id))?.copies ?? [])].filter(segment => {
      const { base = 0, end = 0 } = node.chain?.segments.get(segment) ?? {}
      return !listed.has(segment) && !lost.some(one => one.base < end && base < (one.end ?? 0))
    })
    this.#unsettled?.delete(partitionKey(id))
    node.partitions.release([id], unused)
  }

  async #finish(): Promise<void> {
    this.#own = null
    // If the file stays, the next start finds that nothing is left to do.
    await removeOwnMetadata(this.#deps.store.io.disk).catch(unlessTransient)
  }

  #topicOf({ topicId }: PartitionId): string {
    return this.#deps.node().metadata.topics.get(topicId)?.name ?? ''
  }

  #nameOf(id: PartitionId): string {
    return `${this.#topicOf(id)}-${id.index}`
  }
}

function* inRequests(metadata: Metadata, ids: readonly PartitionId[]): Generator<PartitionId[]> {
  for (let from = 0, to = 0; from < ids.length; from = to) {
    const end = Math.min(from + request.partitionsMax, ids.length)
    for (let segments = 0; to < end && segments < request.segmentsMax; to++)
      segments += metadata.partition(ids[to] as PartitionId)?.chain.length ?? 0
    yield ids.slice(from, to)
  }
}
