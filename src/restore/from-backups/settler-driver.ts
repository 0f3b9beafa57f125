/**
 * Drives `settler.ts` in rounds. A round asks all nodes for their inventories of the unsettled partitions, plans each
 * partition, and performs the core's actions.
 */
import { canWait } from '../../base/faults.ts'
import type { SegmentId, TopicId } from '../../base/ids.ts'
import { isReplica, isSurelyCompacted, type Partition, type PartitionId, partitionKey } from '../../chain/segment.ts'
import { isLost } from '../../cluster/chain-changes.ts'
import { auditTopicName, internalTopicNames } from '../../cluster/commands.ts'
import { hasStorageRole } from '../../cluster/eligibility.ts'
import type { NodeIdentity } from '../../cluster/identity.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { noDisk } from '../../cluster/peer-records.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { Clock } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import type { LogManager } from '../../log/log-manager.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import type { NodeProblem } from '../../wire/internal/cluster-findings.ts'
import type { AskNode } from '../../wire/internal/peer-api.ts'
import { metadataAtStart } from '../metadata-at-start.ts'
import { MissingRecordsLogger } from '../missing-records.ts'
import { type InventoryRequest, type InventoryResponse, inventoryApi, type RestoreService } from '../requests.ts'
import type { Inventory } from './backups.ts'
import { inventoryOf, loadOwnMetadata, removeOwnMetadata, saveOwnMetadata } from './inventory.ts'
import { planRestore } from './plan.ts'
import { RestoreReport } from './report.ts'
import { placeOf, Settler, type SettlerAction, type SettlerEvent, type Situation } from './settler.ts'

export interface SettlerDriverDeps {
  readonly clock: Clock
  readonly logManager: LogManager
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
/** The changes of this long share a metadata snapshot. */
const saveDelayMs = 20

export class SettlerDriver implements RestoreService {
  readonly #deps: SettlerDriverDeps
  readonly #lifetime: ServiceLifetime
  readonly #core = new Settler()
  /** The metadata in this node's backup. Null if there is nothing to settle. */
  #own: Metadata | null = null
  #missing: MissingRecordsLogger | null = null

  constructor(deps: SettlerDriverDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
  }

  /**
   * Finds out whether there is a restore to settle, from this start or an earlier one. Call it before the identity
   * records the first start from a backup, and before Raft changes its `log`.
   */
  async open(log: Node['log'], { segmentIdBefore }: NodeIdentity, isRestored: boolean): Promise<void> {
    const { logManager } = this.#deps
    // At the first start, a snapshot may still have the file of an earlier restore.
    this.#own = isRestored && segmentIdBefore < 0 ? null : await loadOwnMetadata(logManager.io.disk)
    if (this.#own === null && isRestored) {
      const own = metadataAtStart(log, [])
      await logManager.whenRoom(() => saveOwnMetadata(logManager.io.disk, own))
      this.#own = own
      this.#deps.warn(
        'this node starts from a backup: records written after the earliest backup of the cluster may be missing, and each node logs those that its own backup has. To lose the fewest, start all nodes within 10 s of each other, or the newest backup first',
      )
    }
    if (this.#own !== null) this.#core.holdAll()
  }

  readonly isUnsettled = (id: PartitionId): boolean => this.#core.isUnsettled(id)

  /** Call on every node: one that comes late may change a partition that already runs. */
  readonly onChainRestored = (id: PartitionId): void => {
    this.#core.noteChange(id)
    const save = () => this.#saveChanges().catch(unlessTransient)
    this.#lifetime.repeatOrFail(saveDelayMs, save, this.#deps.fail, () => this.#core.hasUnsavedChange)
  }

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
    for (const id of isReady ? ids : []) partitions.push(await inventoryOf(sources, id, this.#core.offersUnlisted(id)))
    return { node: node.peer, partitions }
  }

  problems(): NodeProblem[] {
    return this.#core.isDone ? [] : [this.#core.problem(this.#situation)]
  }

  get #situation(): Situation {
    const { metadata, peer } = this.#deps.node()
    return { metadata, self: peer, monotonicMs: this.#deps.clock.monotonicMs() }
  }

  async #run(own: Metadata): Promise<void> {
    const core = this.#core
    const node = this.#deps.node()
    while (!(await node.catchUp())) await this.#lifetime.sleep(pauseMs.min)
    const all = node.metadata.allPartitions()
    core.begin(all.filter(id => this.#concerns(own, id)))
    node.partitions.release(all, [])
    for (let waitMs = pauseMs.min; !core.isDone; waitMs = Math.min(2 * waitMs, pauseMs.max)) {
      const report = new RestoreReport()
      for (const ids of inRequests(node.metadata, core.unsettled))
        await this.#settle(ids, report).catch(unlessTransient)
      report.log(this.#deps.warn)
      if (report.hasChanges || core.hasUnsavedChange) waitMs = pauseMs.min
      if (!core.isDone) await this.#lifetime.sleep(waitMs)
    }
    this.#own = null
    // If the file stays, the next start finds that nothing is left to do.
    await removeOwnMetadata(this.#deps.logManager.io.disk).catch(unlessTransient)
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
    if (this.#core.absent.includes(node.peer.nodeId)) return
    const settling = ids.map(async (id, i) => {
      const inventories = responses.map(one => ({ ...one.partitions[i], node: one.node }) as Inventory)
      try {
        let event: SettlerEvent | null = this.#plan(id, partitions[i] ?? null, inventories)
        while (event !== null) {
          const action = this.#core.step(id, event, this.#situation)
          event = action && (await this.#perform(id, action, report))
        }
      } catch (error) {
        this.#core.step(id, { type: 'failed' }, this.#situation)
        unlessTransient(error)
      }
    })
    await Promise.all(settling)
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
    const absent = members
      .filter(([nodeId, node]) => hasStorageRole(node) || nodeId === peer.nodeId)
      .map(([nodeId]) => nodeId)
      .filter(nodeId => !responses.some(one => one.node.nodeId === nodeId))
    this.#core.noteAbsent(absent, clock.monotonicMs())
    return responses
  }

  #plan(id: PartitionId, partition: Partition | null, inventories: Inventory[]): SettlerEvent {
    if (partition === null) return { type: 'topicDeleted' }
    const { clock, node, settingsOf } = this.#deps
    const { metadata } = node()
    const { topic } = placeOf(metadata, id)
    const { compacts, deleteRetentionMs } = settingsOf(id.topicId)
    const isStateLog = internalTopicNames.has(topic) && topic !== auditTopicName
    const wasCompacted = compacts || partition.chain.some(segment => isSurelyCompacted(partition, segment))
    const plan = planRestore({
      partition,
      inventories,
      absent: this.#core.absent,
      isStateLog,
      nodes: metadata.nodes,
      nowMs: clock.nowMs(),
      deleteRetentionMs: wasCompacted && !isStateLog ? deleteRetentionMs : null,
    })
    return { type: 'planned', partition, plan }
  }

  async #perform(id: PartitionId, action: SettlerAction, report: RestoreReport): Promise<SettlerEvent | null> {
    const node = this.#deps.node()
    const about = { topicId: id.topicId, partition: id.index }
    switch (action.do) {
      case 'restoreChain': {
        const outcome = await node.propose({ do: 'restoreChain', ...about, ...action.change.command })
        report.add(placeOf(node.metadata, id).text, action.before, action.change, outcome)
        return null
      }
      case 'listOffers': {
        const { offers } = await inventoryOf({ node, replicas: this.#deps.replicas, own: this.#own }, id, true)
        return { type: 'listed', offers }
      }
      case 'raiseVersion': {
        // The log start offset stays where it is, so the command changes only the version.
        const { version, logStartOffset: offset } = action.current
        const outcome = await node.propose({ do: 'advanceStart', ...about, version, offset })
        return { type: outcome.ok ? 'versionRaised' : 'versionRefused' }
      }
      case 'release':
        node.partitions.release([id], unusedReplicas(node, id))
        return null
    }
  }

  async #saveChanges(): Promise<void> {
    const { lastChange } = this.#core
    await this.#deps.saveMetadata()
    this.#core.noteSaved(lastChange)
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

/** The replicas that the metadata does not list, unless they have offsets that are reported as lost. */
function unusedReplicas(node: Node, id: PartitionId): SegmentId[] {
  const chain = node.metadata.partition(id)?.chain ?? []
  const listed = new Set(chain.map(one => one.id))
  const lost = chain.filter(one => isLost(one, node.metadata))
  return [...(node.chain?.partitions.get(partitionKey(id))?.copies ?? [])].filter(segment => {
    const { base = 0, end = 0 } = node.chain?.segments.get(segment) ?? {}
    return !listed.has(segment) && !lost.some(one => one.base < end && base < (one.end ?? 0))
  })
}

function unlessTransient(error: unknown): void {
  if (!canWait(error)) throw error
}
