/**
 * Tracks how much of the metadata the object store has. A command is *stored* when every restore from now on will
 * include it. Positions are values of `Metadata.applied`.
 *
 *     any node: when(applied) ── askStored ──► leader: uploads the commands, checks for a later era ── stored ──► all nodes
 *
 * This class only tracks positions. The leader's uploader (`engine/tiering/metadata-log.ts`) talks to the store.
 */
import { TidelogError } from '../base/errors.ts'
import type { NodeId } from '../base/ids.ts'
import type { Command } from '../cluster/commands.ts'
import type { Metadata } from '../cluster/metadata.ts'
import { done, type Outcome } from '../cluster/outcome.ts'
import type { Timer } from '../io/clock.ts'
import type { PeerMessage } from './peer-messages.ts'
import { requestError } from './requests.ts'
import type { NodeView } from './view.ts'

/** The position up to which the object store has the metadata. */
export interface StoredMark {
  readonly applied: number
  readonly nextProducerId: number
}

/** Uploads the metadata to the store while this node is the Raft leader. */
export interface MetadataUploader {
  /** Called when a command was applied for the first time and has advanced `Metadata.applied` to its current value. */
  onCommand(encoded: Buffer): void
  /**
   * Called when there may be more to upload: a node waits for a later position (`wanted`), or the leader has changed.
   */
  wake(): void
}

/** The command is committed but not yet stored: the cluster would lose it if it lost all disks now. */
export class MetadataNotUploaded extends TidelogError {
  readonly outcome: Outcome

  constructor(outcome: Outcome) {
    super('TIMED_OUT', 'the object store did not confirm the change in time; it may still be made')
    this.outcome = outcome
  }
}

interface Waiter {
  readonly applied: number
  readonly onStored: () => void
  readonly onClosed?: () => void
}

/**
 * The interval at which a waiting node repeats its request to the leader, because a request or its response may be
 * lost.
 */
const askAgainMs = 250
const promisedMsMax = 10_000

/**
 * How many producer ids may be allocated beyond the metadata in the object store. A restore skips a million ids
 * (`cluster/generations.ts`), so none is given out twice.
 */
const unstoredProducerIdsMax = 500_000

const clientChanges: ReadonlySet<Command['do']> = new Set([
  'createTopic',
  'createPartitions',
  'configureTopic',
  'assignReplicas',
  'unassignReplicas',
  'deleteTopic',
  'changeUsers',
  'changeAcls',
  'changeQuotas',
  'changeTenant',
  'configureBrokers',
  'configureGroup',
  'registerSchema',
  'deleteSchemas',
  'configureSubject',
] as const)

export class MetadataUploadTracker {
  copier: MetadataUploader | null = null
  readonly #node: NodeView
  readonly #waiters = new Set<Waiter>()
  #mark: StoredMark = { applied: 0, nextProducerId: Number.NEGATIVE_INFINITY }
  #wanted = 0
  #timer: Timer | null = null
  #isClosed = false

  constructor(node: NodeView) {
    this.#node = node
  }

  /**
   * The metadata position that the object store has, as far as this node knows; 0 after a start. Never above this
   * node's applied position.
   */
  get through(): number {
    return this.#mark.applied
  }

  /** The highest metadata position whose upload this node, or a node that sent it `askStored`, has waited for. */
  get wanted(): number {
    return this.#wanted
  }

  has(applied: number): boolean {
    return applied <= this.through
  }

  /**
   * Calls `onStored` once when `applied` is stored, synchronously if it already is. There is no timeout. Returns a
   * function that cancels the wait.
   */
  when(applied: number, onStored: () => void): () => void {
    return this.#add({ applied, onStored })
  }

  /**
   * Waits until `applied` is stored. Rejects with `MetadataNotUploaded` or `CLOSED`. `outcome` is that of the awaited command.
   */
  wait(applied: number, timeoutMs: number, outcome: Outcome = done()): Promise<void> {
    if (this.has(applied)) return Promise.resolve()
    if (this.#isClosed) return Promise.reject(requestError('CLOSED'))
    return new Promise((resolve, reject) => {
      const timer = this.#node.ports.clock.setTimer(timeoutMs, () => {
        cancel()
        reject(new MetadataNotUploaded(outcome))
      })
      const ending = (end: () => void) => () => {
        timer.cancel()
        end()
      }
      const onClosed = ending(() => reject(requestError('CLOSED')))
      const cancel = this.#add({ applied, onStored: ending(resolve), onClosed })
    })
  }

  /** Like `wait`, but only in a cluster that promises to survive the loss of all disks. */
  async waitIfPromised(applied: number): Promise<void> {
    if (!this.has(applied) && isDurableInStore(this.#node.metadata)) await this.wait(applied, promisedMsMax)
  }

  /**
   * Whether the object store must have the command before a client may learn its outcome. That includes refused
   * commands, because a client relies on `EXISTS` too.
   */
  mustPrecede(command: Command, outcome: Outcome): boolean {
    // If the object store lacked the removal of an initial node, a stateless restart would wait for that node.
    if (command.do === 'setNodeState') return command.state === 'removed' && this.#node.metadata.isStateless
    if (command.do !== 'allocateProducerIds') return clientChanges.has(command.do)
    return outcome.ok && outcome.value + command.count > this.#mark.nextProducerId + unstoredProducerIdsMax
  }

  /**
   * Called when the leader has uploaded the metadata up to this position, and found no later era in the store
   * afterwards.
   */
  advance(mark: StoredMark): void {
    if (this.#isClosed || mark.applied <= this.through) return
    this.#note(mark)
    for (const nodeId of this.#node.others) this.#tell(nodeId)
  }

  receive(from: NodeId, message: Extract<PeerMessage, { readonly type: 'askStored' | 'stored' }>): void {
    const { metadata, isLeader } = this.#node
    // Cap the position at what this node has applied, and request the rest later. A node that is behind thus never
    // takes a command from another metadata history for uploaded.
    const applied = Math.min(message.applied, metadata.applied)
    if (message.type === 'stored') {
      if (message.era === metadata.era && applied > this.through) this.#note({ ...message, applied })
    } else if (this.through > 0 && this.has(message.applied)) this.#tell(from)
    else if (isLeader) this.#want(applied)
  }

  leaderChanged(): void {
    this.copier?.wake()
    this.#ask()
  }

  /** Called when a snapshot has replaced the state. An older state means that the cluster was restored from backups. */
  restored(): void {
    if (this.#node.metadata.applied >= this.through) return
    this.#mark = { applied: 0, nextProducerId: Number.NEGATIVE_INFINITY }
    this.#wanted = 0
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    for (const { onClosed } of this.#waiters) onClosed?.()
    this.#waiters.clear()
  }

  #add(waiter: Waiter): () => void {
    if (this.has(waiter.applied)) waiter.onStored()
    else if (!this.#isClosed) {
      this.#waiters.add(waiter)
      const isNew = waiter.applied > this.#wanted || this.#timer === null
      this.#want(waiter.applied)
      if (isNew) this.#ask()
    }
    return () => void this.#waiters.delete(waiter)
  }

  #want(applied: number): void {
    if (applied <= this.#wanted) return
    this.#wanted = applied
    if (this.#node.isLeader) this.copier?.wake()
  }

  #ask(): void {
    const { isLeader, leader, ports } = this.#node
    this.#timer?.cancel()
    this.#timer = null
    if (this.#waiters.size === 0 || isLeader) return
    if (leader !== null) this.#node.tell(leader, { type: 'askStored', applied: this.#wanted })
    this.#timer = ports.clock.setTimer(askAgainMs, () => this.#ask())
  }

  #tell(to: NodeId): void {
    this.#node.tell(to, { type: 'stored', era: this.#node.metadata.era, ...this.#mark })
  }

  #note({ applied, nextProducerId }: StoredMark): void {
    this.#mark = { applied, nextProducerId }
    for (const waiter of [...this.#waiters]) {
      if (this.has(waiter.applied) && this.#waiters.delete(waiter)) waiter.onStored()
    }
  }
}

/** Whether clients were promised that the cluster survives the loss of all disks. */
export function isDurableInStore({ topics, isStateless }: Metadata): boolean {
  return isStateless || [...topics.values()].some(({ replication }) => replication.flush === 'store')
}
