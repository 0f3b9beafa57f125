/**
 * Who this node is, and how the cluster comes to know each of its boots: the number that it is about to try is on the disk before
 * it asks, and confirmed there afterwards.
 *
 *     save attempted ──► ask, until there is an answer ──► registered ──► save confirmed
 *
 * So whatever was recorded of this disk lies between the two, however the node crashed, and an old copy of the directory is
 * recognised.
 */
import { TidelogError } from '../base/errors.ts'
import type { TopicId } from '../base/ids.ts'
import type { Peer } from '../chain/messages.ts'
import { type Command, elastic, newestFeatureLevel } from '../cluster/commands.ts'
import type { Outcome } from '../cluster/outcome.ts'
import { RefusedDisk } from '../cluster/refused-disk.ts'
import type { BootIdentity, NodeStart } from './ports.ts'
import type { Proposals } from './proposals.ts'
import type { RequestFailure } from './requests.ts'
import type { NodeView } from './view.ts'

export interface RegistrationHooks {
  readonly onRegistered: () => void
  /** The node goes on as another boot than it has said. */
  readonly onRenamed: () => void
  readonly onRefused: (sentence: string, cause?: RefusedDisk) => void
  readonly onTakeBack: () => void
}

/**
 * A new disk under the id of a node that still counts as up is refused until that one's lease is over. Whoever is refused for
 * longer than this was given an id that is taken.
 */
const refusedMsMax = 60_000
/** Whoever is asked may not know a leader yet. */
const askMs = 100

export class Registration {
  readonly #node: NodeView
  readonly #proposals: Proposals
  readonly #start: Pick<NodeStart, 'addresses' | 'rack' | 'role' | 'wasClean' | 'isRestored' | 'takesBack'>
  readonly #hooks: RegistrationHooks
  /** What the disk knew before this attempt. */
  #before: BootIdentity
  #incarnation: number
  #request: TopicId
  isRegistered = false
  #askAgainMs = Number.POSITIVE_INFINITY
  #refusedSinceMs: number | null = null
  /** The highest number that this node's id is known to have had, and one more. */
  #free = 0
  #refusal: string | RefusedDisk | null = null
  #takeBack: 'due' | 'under way' | 'over'
  #needsLevel: boolean

  constructor(node: NodeView, proposals: Proposals, start: NodeStart, hooks: RegistrationHooks) {
    this.#node = node
    this.#proposals = proposals
    this.#start = start
    this.#hooks = hooks
    // The metadata that the cluster goes on with may be from before this backup or after it: any recorded boot is in order.
    this.#before = start.isRestored === true ? { ...start.identity, confirmed: 0 } : start.identity
    this.#incarnation = Math.max(start.identity.confirmed, start.identity.attempted) + 1
    this.#request = proposals.newId()
    this.#takeBack = start.takesBack === true ? 'due' : 'over'
    this.#needsLevel = (start.role ?? 'both') !== 'both'
  }

  get peer(): Peer {
    const { nodeId, diskId } = this.#before
    return { nodeId, diskId, incarnation: this.#incarnation }
  }

  start(): void {
    const { nodeId, diskId, confirmed, attempted } = this.#before
    const known = this.#node.metadata.nodes.get(nodeId)
    // The start before may have ended after its registration and before it was noted. It is noted now, before a further attempt
    // takes its place.
    const isUnnoted = known?.diskId === diskId && known.incarnation === attempted && confirmed < attempted
    if (isUnnoted && this.#start.isRestored !== true) {
      this.#before = { ...this.#before, confirmed: attempted }
    }
    this.#save()
  }

  /** Each save in its order. */
  saved(identity: BootIdentity): void {
    if (typeof this.#refusal === 'string') this.#hooks.onRefused(this.#refusal)
    else if (this.#refusal !== null) this.#hooks.onRefused(this.#refusal.message, this.#refusal)
    else if (!this.isRegistered && identity.attempted === this.#incarnation) this.#ask()
  }

  /** The leader knows of a boot with that number: one that registers has to be later. */
  heardOf(recorded: number): void {
    this.#free = Math.max(this.#free, recorded + 1)
  }

  tick(nowMs: number): void {
    if (this.isRegistered || this.#refusal !== null || nowMs < this.#askAgainMs) return
    this.#askAgainMs = Number.POSITIVE_INFINITY
    if (this.#isRecorded) this.#registered()
    else this.#ask()
  }

  /** The answer may have been lost, and the log tells. */
  get #isRecorded(): boolean {
    const known = this.#node.metadata.nodes.get(this.#before.nodeId)
    // A newer backup of another node may know a boot with this number.
    const isOwn = this.#start.isRestored !== true || known?.registeredBy === this.#request
    return known?.incarnation === this.#incarnation && known.diskId === this.#before.diskId && isOwn
  }

  /** The disk's metadata may be of a history that the cluster has abandoned: the chain must not begin with it. */
  get #needsCurrentMetadata(): boolean {
    return this.#start.isRestored === true || this.#takeBack === 'due'
  }

  tookBack(): void {
    this.#takeBack = 'over'
    this.#registered()
  }

  #save(): void {
    this.#node.ports.store.saveIdentity({ ...this.#before, attempted: this.#incarnation })
  }

  #ask(): void {
    if (this.#free > this.#incarnation && this.#before.confirmed === 0) this.#takeFreeNumber()
    else if (this.#needsLevel) this.#raiseLevel()
    else this.#register()
  }

  /** A single role is of a feature level that the cluster may not have yet. A node that founds the cluster raises it, too. */
  #raiseLevel(): void {
    this.#proposals.ask({
      id: this.#proposals.newId(),
      command: { do: 'setFeatureLevel', level: elastic },
      seen: -1,
      answeredBy: 'leader',
      timeoutMs: this.#node.settings.proposeTimeoutMs,
      onEnd: result => {
        if (result === 'CLOSED') return
        if (typeof result === 'string') this.#askAgainMs = this.#node.ports.clock.monotonicMs()
        else if (!result.ok && result.error === 'FEATURE') {
          const advice = 'start every node with this release and without --roles first'
          this.#giveUp(`--roles needs feature level ${elastic}, and ${result.message}; ${advice}`)
        } else {
          this.#needsLevel = false
          this.#ask()
        }
      },
    })
  }

  /** Another disk under this node's id, or a backup: the cluster knows higher numbers. */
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
    const about = { addresses: [...addresses], rack, wasClean, featureLevel: newestFeatureLevel }
    const command: Command =
      role === 'both'
        ? // A segment of which this disk has the only copy has no other writer to wait for.
          { do: 'registerNode', ...boot, ...about, resumes: true }
        : { do: 'registerWithRole', ...boot, ...about, role }
    this.#proposals.ask({
      // One request for each number: when its answer is lost, asking again gets the same one.
      id: this.#request,
      command,
      // A node that is not registered may have nothing of the log.
      seen: -1,
      answeredBy: 'leader',
      timeoutMs: askMs,
      isForLate: true,
      onEnd: result => this.#answered(incarnation, result),
    })
  }

  #answered(incarnation: number, result: Outcome | RequestFailure): void {
    // The answer to an earlier try does not register this one.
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
      // A refusal is final for its request: the node before may still count as up, and be down by the next try.
      this.#request = this.#proposals.newId()
      this.#refusedSinceMs ??= nowMs
      const isFinal = this.#before.confirmed > 0 || result.error === 'FEATURE'
      if (isFinal || nowMs - this.#refusedSinceMs > refusedMsMax) this.#giveUp(this.#refusalOf(result))
    }
  }

  #refusalOf({ error, message }: Extract<Outcome, { readonly ok: false }>): string | RefusedDisk {
    const canRejoin = error === 'STALE' && this.#before.confirmed > 0 && this.#node.others.length > 0
    return canRejoin ? new RefusedDisk(message) : message
  }

  /** The metadata has changed: somebody else may have started with this node's identity, or in its place. */
  lookAround(): void {
    if (!this.isRegistered && this.#needsCurrentMetadata && this.#isRecorded) this.#registered()
    if (!this.isRegistered) return
    const { nodeId, diskId, incarnation } = this.peer
    // As an error of the configuration, so that supervisors do not start the node again.
    if (this.#node.metadata.lostDisks.has(diskId)) {
      throw new TidelogError(
        'CONFIG',
        `node ${nodeId} was removed from the cluster and stops; its data directory can be deleted once \`tidelog cluster health\` says healthy`,
      )
    }
    const known = this.#node.metadata.nodes.get(nodeId)
    if (known === undefined || known.incarnation <= incarnation) return
    const what = known.diskId === diskId ? 'a copy of this data directory' : 'another data directory'
    this.#hooks.onRefused(
      `node ${nodeId} has since been started elsewhere, with ${what}; only one of the two can continue`,
    )
  }

  /** A refused boot never was one: counted, it would bring an old copy nearer to what is recorded with every start. */
  #giveUp(refusal: string | RefusedDisk): void {
    this.#refusal = refusal
    this.#node.ports.store.saveIdentity(this.#before)
  }

  #registered(): void {
    if (this.#takeBack === 'due') {
      this.#takeBack = 'under way'
      this.#hooks.onTakeBack()
    }
    if (this.#takeBack !== 'over') return
    this.isRegistered = true
    this.#before = { ...this.#before, confirmed: this.#incarnation, attempted: this.#incarnation }
    this.#node.ports.store.saveIdentity(this.#before)
    this.#hooks.onRegistered()
  }
}
