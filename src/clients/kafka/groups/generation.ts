/** A member's time until it gives up all its partitions. Under KIP-848, some may come and go within it. */
import { TidelogError } from '../../../base/errors.ts'
import { KafkaError } from '../api/errors.ts'
import type { TopicPartition } from '../api/types.ts'
import type { Cluster } from '../connections/cluster.ts'
import type { Coordinator } from '../connections/coordinator.ts'
import { isPassing, messageOf, type Reporter } from '../core/failures.ts'
import { type Commit, type Committer, commitOffsets } from './offsets.ts'
import { Session, type SessionTerms } from './session.ts'
import type { Subscription } from './subscription.ts'

export interface MemberDeps {
  readonly cluster: Cluster
  readonly coordinator: Coordinator
  readonly reporter: Reporter
  readonly subscription: Subscription
  readonly instanceId: string | null
  readonly assignor: 'range' | 'roundrobin' | 'uniform' | null
  readonly sessionTimeoutMs: number
  readonly transactional: boolean
  /** How long the member may take to give up its partitions. */
  readonly rebalanceTimeoutMs: number
  /** Gets an error after which the member cannot go on. */
  onFatal(error: unknown): void
}

/** What a consumer needs of a group protocol. All calls retry until their signal aborts. */
export interface GroupMember {
  /** The previous generation must be closed. */
  join(signal: AbortSignal): Promise<Generation>
  /** Waits for a change within the generation. Without this call, each change ends the generation. */
  reassignment?(signal: AbortSignal): Promise<Reassignment>
  leave(signal: AbortSignal): Promise<void>
}

export interface Reassignment {
  /** All that the member is to have. */
  readonly partitions: readonly TopicPartition[]
  /** Call after giving up the others, and before using new ones. Returns false if a later change has replaced this one. */
  confirm(): boolean
}

const losses = ['UNKNOWN_MEMBER_ID', 'ILLEGAL_GENERATION', 'FENCED_INSTANCE_ID', 'FENCED_MEMBER_EPOCH']

export class Generation {
  /** The partitions with which it began. */
  readonly partitions: readonly TopicPartition[]
  readonly coordinator: Coordinator
  readonly member: Committer
  /** The name of the assignor that a classic group has chosen. */
  readonly protocol: string | null
  /** Called when `mayStartHandlers` may have become true. */
  onSessionChange: (() => void) | null = null
  readonly #deps: MemberDeps
  readonly #ending = new AbortController()
  readonly #lost = new AbortController()
  readonly #over = new AbortController()
  readonly #session: Session

  /** Its session begins with the first `renew`. */
  constructor(deps: MemberDeps, member: Committer, partitions: readonly TopicPartition[], protocol: string | null) {
    const { clock } = deps.reporter.host
    this.partitions = partitions
    this.coordinator = deps.coordinator
    this.member = member
    this.protocol = protocol
    this.#deps = deps
    this.#session = new Session(clock, {
      onExpired: sessionMs => this.#lose(`no heartbeat succeeded for ${sessionMs} ms`),
      onChange: () => this.onSessionChange?.(),
    })
  }

  get mayStartHandlers(): boolean {
    return !this.over.aborted && this.#session.mayStartHandlers
  }

  /** Aborts when the member has to give up its partitions. It can still commit, unless they are lost. */
  get ending(): AbortSignal {
    return this.#ending.signal
  }

  /** Aborts when another member may have the partitions. */
  get lost(): AbortSignal {
    return this.#lost.signal
  }

  /** Aborts when the generation is lost or closed. */
  get over(): AbortSignal {
    return this.#over.signal
  }

  /** Call when a heartbeat that was sent at `sentMs` has succeeded. */
  renew(sentMs: number, terms: SessionTerms): void {
    if (!this.over.aborted) this.#session.renew(sentMs, terms)
  }

  end(): void {
    this.#ending.abort()
  }

  /** Stops the consumer, unless the error comes after the generation. */
  fail(error: unknown): void {
    if (!this.over.aborted) this.#deps.onFatal(error)
  }

  close(): void {
    this.#session.close()
    this.#ending.abort()
    this.#over.abort()
  }

  /** Makes one attempt, and calls `onStored` for each commit that succeeds. Throws if another fails. */
  async commit<C extends Commit>(commits: readonly C[], onStored: (commit: C) => void): Promise<void> {
    const errors = await commitOffsets(this.coordinator, this.member, commits)
    for (const [at, commit] of commits.entries()) if (errors[at] === null) onStored(commit)
    // A missing topic matters least.
    const failed = errors.filter(one => one !== null)
    const error = failed.find(one => one.code !== 'NOT_FOUND') ?? failed[0]
    if (error === undefined) return
    this.heed(error)
    throw error
  }

  /** Acts on what an error of a heartbeat or a commit says about the membership. */
  heed(error: KafkaError): void {
    if (this.over.aborted) return
    if (!isPassing(error)) this.fail(error)
    if (error.brokerError === 'REBALANCE_IN_PROGRESS') this.end()
    if (losses.includes(error.brokerError as string))
      this.#lose(`the coordinator answered ${error.brokerError}`, isPassing(error))
  }

  #lose(why: string, willJoin = true): void {
    const message = `The consumer has lost its partitions in the group ${this.coordinator.key}: ${why}.`
    const { lastFailure } = this.coordinator
    const advice =
      lastFailure === null
        ? 'Either the coordinator has stalled, or a handler has blocked the event loop for a whole session.'
        : `The last error: ${messageOf(lastFailure)}`
    if (willJoin) this.#deps.reporter.report(new KafkaError('PARTITIONS_LOST', `${message} It joins again. ${advice}`))
    this.#lost.abort(new TidelogError('PARTITIONS_LOST', message))
    this.close()
  }
}
