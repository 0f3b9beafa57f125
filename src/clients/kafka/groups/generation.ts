/** A member's time in one generation of a classic group. Its heartbeats depend on no handler. */
import { TidelogError } from '../../../base/errors.ts'
import { KafkaError } from '../api/errors.ts'
import type { TopicPartition } from '../api/types.ts'
import { requests } from '../connections/requests.ts'
import { isPassing, type Reporter, retrying } from '../core/failures.ts'
import { Alarm, pause } from '../core/waits.ts'
import type { Commit, Committer, Coordinator } from './coordinator.ts'

export interface GenerationDeps {
  readonly coordinator: Coordinator
  readonly reporter: Reporter
  readonly sessionTimeoutMs: number
  /** Gets an error after which the member cannot go on. */
  onFatal(error: unknown): void
}

const heartbeatMsMax = 3000
const losses = ['UNKNOWN_MEMBER_ID', 'ILLEGAL_GENERATION', 'FENCED_INSTANCE_ID']

export class Generation {
  readonly partitions: readonly TopicPartition[]
  readonly #deps: GenerationDeps
  readonly #member: Committer
  readonly #ending = new AbortController()
  readonly #lost = new AbortController()
  readonly #over = new AbortController()
  readonly #session: Alarm

  constructor(deps: GenerationDeps, member: Committer, partitions: readonly TopicPartition[]) {
    const { clock } = deps.reporter.host
    this.partitions = partitions
    this.#deps = deps
    this.#member = member
    this.#session = new Alarm(clock, () => this.#lose(`no heartbeat succeeded for ${deps.sessionTimeoutMs} ms`))
    this.#session.setBy(clock.monotonicMs() + deps.sessionTimeoutMs)
    this.#beat().catch(error => this.fail(error))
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

  end(): void {
    this.#ending.abort()
  }

  /** Stops the consumer, unless the error comes after the generation. */
  fail(error: unknown): void {
    if (!this.over.aborted) this.#deps.onFatal(error)
  }

  close(): void {
    this.#session.clear()
    this.#ending.abort()
    this.#over.abort()
  }

  /** Makes one attempt, and calls `onStored` for each commit that succeeds. Throws if another fails. */
  async commit<C extends Commit>(commits: readonly C[], onStored: (commit: C) => void): Promise<void> {
    const errors = await this.#deps.coordinator.commit(this.#member, commits)
    for (const [at, commit] of commits.entries()) if (errors[at] === null) onStored(commit)
    // A missing topic matters least.
    const failed = errors.filter(one => one !== null)
    const error = failed.find(one => one.code !== 'NOT_FOUND') ?? failed[0]
    if (error === undefined) return
    this.#heed(error)
    throw error
  }

  async #beat(): Promise<void> {
    const { coordinator, reporter, sessionTimeoutMs } = this.#deps
    const { clock } = reporter.host
    const beat = async () => {
      const sentMs = clock.monotonicMs()
      const response = await coordinator.request(requests.heartbeat, { groupId: coordinator.groupId, ...this.#member })
      const error = response.errorCode === 0 ? null : coordinator.errorOf('stay in', response)
      if (error !== null) this.#heed(error)
      if (error !== null && error.brokerError !== 'REBALANCE_IN_PROGRESS') throw error
      if (this.over.aborted) return
      this.#session.clear()
      this.#session.setBy(sentMs + sessionTimeoutMs)
    }
    for (;;) {
      await pause(clock, Math.min(sessionTimeoutMs / 10, heartbeatMsMax), this.over)
      await retrying(reporter, this.over, beat)
    }
  }

  #heed(error: KafkaError): void {
    if (this.over.aborted) return
    if (!isPassing(error)) this.fail(error)
    if (error.brokerError === 'REBALANCE_IN_PROGRESS') this.end()
    if (losses.includes(error.brokerError as string))
      this.#lose(`the coordinator answered ${error.brokerError}`, isPassing(error))
  }

  #lose(why: string, willJoin = true): void {
    const { coordinator, reporter } = this.#deps
    const message = `The consumer has lost its partitions in the group ${coordinator.groupId}: ${why}.`
    const advice = 'It joins again. If a handler blocks the event loop for that long, raise sessionTimeoutMs.'
    if (willJoin) reporter.report(new KafkaError('PARTITIONS_LOST', `${message} ${advice}`))
    this.#lost.abort(new TidelogError('PARTITIONS_LOST', message))
    this.close()
  }
}
