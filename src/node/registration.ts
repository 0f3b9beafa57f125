/**
 * Registers each incarnation of this node with the cluster. The incarnation number is saved on disk as attempted before
 * the request is sent, and as confirmed afterwards.
 *
 *     save attempted ──► retry until there is a response ──► reach the floor ──► registered ──► save confirmed
 *
 * So however the node crashes, the incarnation that the cluster has recorded for this disk lies between the two
 * numbers, and a stale copy of the data directory is detected.
 *
 * A node counts as registered only once its cluster is at the floor of the feature levels (`feature-floor.ts`), so
 * nothing that starts afterwards has to check for an older level.
 */
import { TidelogError } from '../base/errors.ts'
import { floorLevel, releaseLevel } from '../base/feature-levels.ts'
import type { NodeId, TopicId } from '../base/ids.ts'
import type { Peer } from '../chain/messages.ts'
import type { Command } from '../cluster/commands.ts'
import type { Outcome } from '../cluster/outcome.ts'
import { drainedAdvice, RefusedDiskError, standaloneAdvice } from '../cluster/refused-disk.ts'
import { entryTypes } from '../raft/storage.ts'
import { floorCommand, nodesBelow } from './feature-floor.ts'
import type { IncarnationIdentity, NodeStart } from './ports.ts'
import type { MetadataProposals } from './proposals.ts'
import type { RequestFailure } from './requests.ts'
import type { NodeView } from './view.ts'

export interface RegistrationHooks {
  readonly onRegistered: () => void
  /** The node continues with a different incarnation than it first announced. */
  readonly onRenamed: () => void
  readonly onRefused: (sentence: string, cause?: RefusedDiskError) => void
  readonly onTakeBack: () => void
}

/**
 * A new disk with the id of a node that still counts as up is refused until that node's lease expires. A node that is
 * refused for longer than this was given an id that is in use.
 */
const refusedMsMax = 60_000
/** The retry interval. The node that receives the request may not know a leader yet. */
const askMs = 100

export class NodeRegistration {
  readonly #node: NodeView
  readonly #proposals: MetadataProposals
  readonly #start: Pick<NodeStart, 'addresses' | 'rack' | 'role' | 'wasClean' | 'isRestored' | 'takesBack'>
  readonly #hooks: RegistrationHooks
  /** The identity on disk before this attempt. */
  #before: IncarnationIdentity
  #incarnation: number
  #request: TopicId
  isRegistered = false
  #askAgainMs = Number.POSITIVE_INFINITY
  #refusedSinceMs: number | null = null
  /** One more than the highest incarnation that this node id is known to have had. */
  #free = 0
  #refusal: string | RefusedDiskError | null = null
  #takeBack: 'due' | 'under way' | 'over'
  /** The feature level to propose before registering, if any. */
  #levelFirst: number | null
  #floor: 'unknown' | 'proposed' | 'reached' = 'unknown'
  #belowFloorSinceMs: number | null = null

  constructor(node: NodeView, proposals: MetadataProposals, start: NodeStart, hooks: RegistrationHooks) {
    this.#node = node
    this.#proposals = proposals
    this.#start = start
    this.#hooks = hooks
    // After a restore from a backup, the cluster's metadata may be older or newer than this disk, so accept any
    // incarnation that the cluster has recorded.
    this.#before = start.isRestored === true ? { ...start.identity, confirmed: 0 } : start.identity
    this.#incarnation = Math.max(start.identity.confirmed, start.identity.attempted) + 1
    this.#request = proposals.newId()
    this.#takeBack = start.takesBack === true ? 'due' : 'over'
    // `registerWithRole` is refused below the floor.
    this.#levelFirst = isFounding(start) ? releaseLevel : (start.role ?? 'both') === 'both' ? null : floorLevel
  }

  get peer(): Peer {
    const { nodeId, diskId } = this.#before
    return { nodeId, diskId, incarnation: this.#incarnation }
  }

  start(): void {
    const { nodeId, diskId, confirmed, attempted } = this.#before
    const known = this.#node.metadata.nodes.get(nodeId)
    // The previous start may have ended after it registered and before it saved the confirmation. Confirm it now,
    // before a new attempt overwrites it.
    const isUnnoted = known?.diskId === diskId && known.incarnation === attempted && confirmed < attempted
    if (isUnnoted && this.#start.isRestored !== true) {
      this.#before = { ...this.#before, confirmed: attempted }
    }
    this.#save()
  }

  /** Called for each completed save of the identity, in order. */
  saved(identity: IncarnationIdentity): void {
    if (typeof this.#refusal === 'string') this.#hooks.onRefused(this.#refusal)
    else if (this.#refusal !== null) this.#hooks.onRefused(this.#refusal.message, this.#refusal)
    else if (!this.isRegistered && identity.attempted === this.#incarnation) this.#ask()
  }

  /**
   * Records the incarnation of this node that the leader already has on file. A new registration must use a higher one.
   */
  heardOf(recorded: number): void {
    this.#free = Math.max(this.#free, recorded + 1)
  }

  tick(nowMs: number): void {
    if (this.isRegistered || this.#refusal !== null || nowMs < this.#askAgainMs) return
    this.#askAgainMs = Number.POSITIVE_INFINITY
    if (this.#isRecorded) this.#registered()
    else this.#ask()
  }

  /**
   * Whether the metadata already records this incarnation. The response may have been lost, but the log shows the
   * outcome.
   */
  get #isRecorded(): boolean {
    const known = this.#node.metadata.nodes.get(this.#before.nodeId)
    // After a restore, another node's newer backup may record an earlier process of this node under the same
    // incarnation number.
    const isOwn = this.#start.isRestored !== true || known?.registeredBy === this.#request
    return known?.incarnation === this.#incarnation && known.diskId === this.#before.diskId && isOwn
  }

  /**
   * Whether the node must catch up with the metadata before it starts replication. After a restore or rejoin, the
   * disk's metadata may belong to a history that the cluster has abandoned.
   */
  get #needsCurrentMetadata(): boolean {
    return this.#start.isRestored === true || this.#takeBack === 'due'
  }

  tookBack(): void {
    this.#takeBack = 'over'
    this.#registered()
  }

  #save(): void {
    this.#node.ports.storage.saveIdentity({ ...this.#before, attempted: this.#incarnation })
  }

  #ask(): void {
    if (this.#free > this.#incarnation && this.#before.confirmed === 0) this.#takeFreeNumber()
    else if (this.#levelFirst !== null) this.#raiseLevel(this.#levelFirst)
    else this.#register()
  }

  /** A refusal is left to the registration, which fails only if it needs the level. */
  #raiseLevel(level: number): void {
    this.#propose({ do: 'setFeatureLevel', level }, result => {
      if (typeof result === 'string') this.#askAgainMs = this.#node.ports.clock.monotonicMs()
      else {
        this.#levelFirst = null
        this.#ask()
      }
    })
  }

  #reachFloor(): void {
    if (this.#floor === 'proposed') return
    const { metadata, raft, ports } = this.#node
    const nowMs = ports.clock.monotonicMs()
    const command = floorCommand(metadata, raft.membership)
    if (command === null) {
      this.#belowFloorSinceMs ??= nowMs
      if (nowMs - this.#belowFloorSinceMs <= refusedMsMax) this.#askAgainMs = nowMs + askMs
      else this.#hooks.onRefused(mostAreOld(nodesBelow(metadata, floorLevel)))
      return
    }
    this.#floor = 'proposed'
    this.#propose(command, result => {
      const isReached = typeof result !== 'string' && (result.ok || result.error === 'STALE')
      this.#floor = isReached ? 'reached' : 'unknown'
      if (isReached) this.#registered()
      else this.#askAgainMs = ports.clock.monotonicMs() + askMs
    })
  }

  #propose(command: Command, onEnd: (result: Outcome | RequestFailure) => void): void {
    this.#proposals.ask({
      id: this.#proposals.newId(),
      command,
      seen: -1,
      answeredBy: 'leader',
      timeoutMs: this.#node.settings.proposeTimeoutMs,
      onEnd: result => {
        if (result !== 'CLOSED') onEnd(result)
      },
    })
  }

  /**
   * Switches to an unused incarnation number. The cluster knows higher ones if this is a new disk with an existing node
   * id, or a backup.
   */
  #takeFreeNumber(): void {
    this.#before = { ...this.#before, attempted: this.#free - 1 }
    this.#incarnation = this.#free
    this.#request = this.#proposals.newId()
    this.#save()
    this.#hooks.onRenamed()
  }

  #register(): void {
    const { nodeId, diskId, confirmed, attempted } = this.#before
    const incarnation = this.#incarnation
    const { addresses, rack, wasClean, role = 'both' } = this.#start
    const boot = { nodeId, diskId, confirmed, attempted, incarnation }
    const about = { addresses: [...addresses], rack, wasClean, featureLevel: releaseLevel }
    const command: Command =
      role === 'both'
        ? // resume segments whose only replica is here
          { do: 'registerNode', ...boot, ...about, resumes: true }
        : { do: 'registerWithRole', ...boot, ...about, role }
    this.#proposals.ask({
      // One request id per incarnation number, so that a retry after a lost response gets the same outcome.
      id: this.#request,
      command,
      // -1, because an unregistered node may not have applied any of the metadata log.
      seen: -1,
      answeredBy: 'leader',
      timeoutMs: askMs,
      isForLate: true,
      onEnd: result => this.#answered(incarnation, result),
    })
  }

  #answered(incarnation: number, result: Outcome | RequestFailure): void {
    // A response to an earlier incarnation number does not register the current one.
    if (this.isRegistered || incarnation !== this.#incarnation || result === 'CLOSED') return
    const nowMs = this.#node.ports.clock.monotonicMs()
    if (typeof result !== 'string' && result.ok) {
      if (this.#needsCurrentMetadata && !this.#isRecorded) this.#askAgainMs = nowMs + askMs
      else this.#registered()
      return
    }
    if (typeof result === 'string') this.#askAgainMs = nowMs
    else {
      this.heardOf(this.#node.metadata.recordedIncarnation(this.#before.nodeId))
      this.#askAgainMs = nowMs + askMs
      // A refusal is final for its request id, so retry under a new one. The earlier node with this id may count as up
      // now, and as down by the next attempt.
      this.#request = this.#proposals.newId()
      this.#refusedSinceMs ??= nowMs
      const isFinal = this.#before.confirmed > 0 || result.error === 'FEATURE'
      if (isFinal || nowMs - this.#refusedSinceMs > refusedMsMax) this.#giveUp(this.#refusalOf(result))
    }
  }

  #refusalOf({ error, message }: Extract<Outcome, { readonly ok: false }>): string | RefusedDiskError {
    if (error === 'FEATURE' && this.#node.metadata.featureLevel < floorLevel && (this.#start.role ?? 'both') !== 'both')
      return `${message}; start every node with this release and without --roles first`
    if (error !== 'STALE' || this.#before.confirmed === 0) return message
    return this.#node.others.length > 0 ? new RefusedDiskError(message) : `${message}. ${standaloneAdvice}`
  }

  /**
   * Called when the metadata has changed. Detects that another process has started with this node's identity or has
   * replaced it.
   */
  checkPeers(): void {
    if (!this.isRegistered && this.#needsCurrentMetadata && this.#isRecorded) this.#registered()
    if (!this.isRegistered) return
    const { nodeId, diskId, incarnation } = this.peer
    // Throw a configuration error, so that process supervisors do not restart the removed node.
    if (this.#node.metadata.lostDisks.has(diskId)) {
      throw new TidelogError('CONFIG', `node ${nodeId} was removed from the cluster and stops. ${drainedAdvice}`)
    }
    const known = this.#node.metadata.nodes.get(nodeId)
    if (known === undefined || known.incarnation <= incarnation) return
    const what = known.diskId === diskId ? 'a copy of this data directory' : 'another data directory'
    this.#hooks.onRefused(
      `node ${nodeId} has since been started elsewhere, with ${what}; only one of the two can continue`,
    )
  }

  /**
   * Gives up after a refused registration, and saves the earlier identity again so that the attempt does not count.
   * Otherwise each start of a stale directory would raise its incarnation number towards the one that the cluster has
   * recorded.
   */
  #giveUp(refusal: string | RefusedDiskError): void {
    this.#refusal = refusal
    this.#node.ports.storage.saveIdentity(this.#before)
  }

  #registered(): void {
    if (this.isRegistered) return
    if (this.#floor !== 'reached' && this.#node.metadata.featureLevel < floorLevel) {
      this.#reachFloor()
      return
    }
    if (this.#takeBack === 'due') {
      this.#takeBack = 'under way'
      this.#hooks.onTakeBack()
    }
    if (this.#takeBack !== 'over') return
    this.isRegistered = true
    this.#before = { ...this.#before, confirmed: this.#incarnation, attempted: this.#incarnation }
    this.#node.ports.storage.saveIdentity(this.#before)
    this.#hooks.onRegistered()
  }
}

/** Whether this node begins a new cluster, which starts at the level of this release. */
const isFounding = ({ initialMembership, raft, isRestored }: NodeStart): boolean =>
  initialMembership.length > 0 &&
  isRestored !== true &&
  raft.snapshot === null &&
  !raft.entries.some(({ type }) => type === entryTypes.command)

const mostAreOld = (nodeIds: readonly NodeId[]) =>
  `the cluster has no majority without the nodes of a release before 0.9.0 (${nodeIds.join(', ')}); upgrade those to 0.9.0 first, or stop all nodes and start them with this release`
