/**
 * A consumer's life in its group. For each generation:
 *
 *     join ──► committed offsets ──► onAssigned ──► handle and commit ──► let handlers end ──► commit ──► onRevoked
 *
 * With KIP-848, single partitions take these steps within a generation, while the others go on.
 */
import { backoffMs } from '../../../base/backoff.ts'
import { TidelogError } from '../../../base/errors.ts'
import { onAbort } from '../../../base/on-abort.ts'
import type { Clock, Timer } from '../../../io/clock.ts'
import { checkOptions, durationMs, usageError } from '../../shared/arguments.ts'
import { KafkaError } from '../api/errors.ts'
import type { Consumer, ConsumerStatus, TopicPartition } from '../api/types.ts'
import { Coordinator } from '../connections/coordinator.ts'
import { checkedPosition } from '../core/arguments.ts'
import { isPassing, messageOf, type Reporter, retryPassing } from '../core/failures.ts'
import { LagGauge } from '../core/metrics.ts'
import { Milestone } from '../core/milestone.ts'
import { pause, unlessAborted, withDeadline } from '../core/waits.ts'
import { ClassicMember } from '../groups/classic-member.ts'
import type { Generation, GroupMember } from '../groups/generation.ts'
import { HeartbeatMember } from '../groups/heartbeat-member.ts'
import { commitLateStarts, commitStarts, type StartDeps } from '../groups/latest-start.ts'
import type { Subscription } from '../groups/subscription.ts'
import { Fetcher } from '../reading/fetcher.ts'
import { openMsMax } from '../transactions/transactor.ts'
import { Assignment, type AssignmentDeps } from './assignment.ts'
import { LateHandlers } from './late-handlers.ts'

export type ConsumerDeps = Omit<AssignmentDeps, 'fetcher' | 'lateHandlers' | 'isPaused' | 'ending'> & {
  readonly subscription: Subscription
}

/** How long the member keeps trying its last commit, and to leave the group. */
const lastCommitMs = 8000
const leaveMs = 2000
const forEver = Number.POSITIVE_INFINITY

export class GroupConsumer implements Consumer {
  readonly #ready = new Milestone()
  readonly ready = this.#ready.promise
  readonly done: Promise<void>
  /** As `done`, but never rejects. */
  readonly ended: Promise<void>
  readonly #deps: ConsumerDeps
  readonly #clock: Clock
  readonly #reporter: Reporter
  readonly #coordinator: Coordinator
  readonly #member: GroupMember
  readonly #fetcher: Fetcher
  readonly #lateHandlers: LateHandlers
  readonly #lag: LagGauge
  /** The three moments of a stop: it begins, the handlers' time is over, and all time is over. */
  readonly #stopping = new AbortController()
  readonly #graceOver = new AbortController()
  readonly #cutOff = new AbortController()
  readonly #stopTimers: Timer[] = []
  #assignment: Assignment | null = null
  /** The assignment whose `onAssigned` has succeeded. */
  #started: Assignment | null = null
  #failure: { readonly error: unknown } | null = null
  /** With `from: 'latest'`, until the partitions without an offset have one, or are known to need none. */
  #needsStarts: boolean
  #rewinds = 0
  #isPaused = false
  #isStopped = false

  constructor(deps: ConsumerDeps) {
    const { cluster, reporter, settings, subscription } = deps
    const { group, sessionTimeoutMs, graceMs, isolation, signal } = settings
    this.#deps = deps
    this.#clock = cluster.host.clock
    this.#reporter = reporter
    this.#coordinator = new Coordinator(
      cluster,
      'group',
      group,
      Math.min(cluster.settings.requestTimeoutMs, sessionTimeoutMs / 2),
    )
    this.#member = new (settings.protocol === 'classic' ? ClassicMember : HeartbeatMember)({
      ...settings,
      cluster,
      reporter,
      coordinator: this.#coordinator,
      subscription,
      // The handlers and `onRevoked` each get the grace time. A heartbeat may bring the news late.
      rebalanceTimeoutMs: 2 * graceMs + lastCommitMs + sessionTimeoutMs,
      onFatal: error => this.#fail(error),
    })
    this.#fetcher = new Fetcher(cluster, reporter, isolation, {
      onChange: cursor => {
        this.#assignment?.onChange(cursor)
        this.#checkReady()
      },
      onMetadata: (topic, metadata) => {
        this.#assignment?.onMetadata(topic, metadata)
        this.#lag.attach()
      },
      onError: error => isPassing(error) || this.#fail(error),
    })
    const limitMs = Math.min(
      settings.timeoutMs ?? forEver,
      settings.transactional ? openMsMax(cluster.settings) : forEver,
    )
    this.#lateHandlers = new LateHandlers({ reporter, order: settings.order, limitMs, stopping: this.#stopping.signal })
    this.#lag = new LagGauge(group, () => this.status.partitions)
    this.#needsStarts = settings.from === 'latest'
    const release = cluster.host.keepAlive()
    const unsubscribe = signal && onAbort(signal, () => void this.stop())
    if (signal?.aborted) this.#stopping.abort()
    const running = this.#run().finally(() => {
      unsubscribe?.()
      release()
    })
    this.ended = running.catch(() => {})
    // Without an `onError`, a consumer that has died must not leave a program that looks healthy.
    this.done = reporter.listener === undefined ? running.then() : running
  }

  get status(): ConsumerStatus {
    const active = this.#assignment === null ? 'joining' : 'consuming'
    const state = this.#isStopped ? 'stopped' : this.#stopping.signal.aborted ? 'stopping' : active
    return { state, partitions: this.#assignment?.status ?? [], lastError: this.#reporter.last }
  }

  get isPaused(): boolean {
    return this.#isPaused
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    this.#assignment?.dispatcher.dispatch()
  }

  seek(options: Parameters<Consumer['seek']>[0]): void {
    checkOptions(options, ['to', 'topic', 'partition'], 'seek()')
    if (this.#assignment?.seek(checkedPosition('to', options.to), options.topic, options.partition)) return
    throw usageError(
      'The consumer has no such partition now. Call seek() in onAssigned, for the partitions that it gets.',
    )
  }

  stop(options: { readonly timeoutMs?: number } = {}): Promise<void> {
    checkOptions(options, ['timeoutMs'], 'stop()')
    const { graceMs } = this.#deps.settings
    const timeoutMs = durationMs('timeoutMs', options.timeoutMs ?? graceMs + lastCommitMs + leaveMs)
    if (this.#isStopped || (this.#stopping.signal.aborted && options.timeoutMs === undefined)) return this.ended
    const expiry = new TidelogError('TIMED_OUT', `The consumer had ${timeoutMs} ms to stop.`)
    // The last commit needs a part of the time.
    const handlersMs = timeoutMs - Math.min(timeoutMs / 3, lastCommitMs + leaveMs)
    this.#stopTimers.push(
      this.#clock.setTimer(handlersMs, () => this.#graceOver.abort(expiry)),
      this.#clock.setTimer(timeoutMs, () => this.#cutOff.abort(expiry)),
    )
    this.#stopping.abort()
    return this.ended
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  #fail(error: unknown): void {
    if (this.#failure !== null) return
    this.#failure = { error }
    this.#fetcher.close()
    void this.stop()
  }

  async #run(): Promise<void> {
    const stopping = this.#stopping.signal
    try {
      if (this.#needsStarts) await this.#commitStarts(stopping)
      while (!stopping.aborted) await this.#serve(await this.#member.join(stopping))
    } catch (error) {
      if (!stopping.aborted) this.#fail(error)
      // The coordinator may hold back its response to a join for a long time.
      this.#coordinator.interrupt()
    }
    this.#fetcher.close()
    this.#lateHandlers.close()
    this.#lag.detach()
    // If this fails, the group waits for the session to end.
    await withDeadline(this.#clock, leaveMs, [this.#cutOff.signal], signal => this.#leave(signal)).catch(() => {})
    this.#coordinator.close()
    this.#isStopped = true
    this.#ready.miss(
      this.#failure?.error ?? new TidelogError('CLOSED', 'The consumer was stopped before it was ready.'),
    )
    for (const timer of this.#stopTimers) timer.cancel()
    this.#log('has stopped')
    if (this.#failure === null) return
    if (this.#reporter.listener !== undefined) this.#reporter.report(this.#failure.error)
    throw this.#failure.error
  }

  async #commitStarts(signal: AbortSignal, generation?: Generation): Promise<void> {
    const deps = await retryPassing(this.#reporter, signal, () => this.#startDeps())
    this.#needsStarts = !(await retryPassing(this.#reporter, signal, () => commitStarts(deps, signal, generation)))
  }

  async #startDeps(): Promise<StartDeps> {
    const { cluster, reporter, subscription, settings } = this.#deps
    const topics = await subscription.refresh()
    return { cluster, reporter, isolation: settings.isolation, coordinator: this.#coordinator, topics }
  }

  async #leave(signal: AbortSignal): Promise<void> {
    await this.#member.leave(signal)
    if (this.#deps.settings.from === 'latest' && !this.#needsStarts)
      await unlessAborted(this.#startDeps().then(commitLateStarts), signal)
  }

  async #serve(generation: Generation): Promise<void> {
    this.#log(`has joined as ${generation.member.memberId}, in generation ${generation.member.generationId}`)
    await withDeadline(this.#clock, forEver, [generation.ending, this.#stopping.signal], async ending => {
      try {
        await this.#follow(generation, ending)
      } catch (error) {
        if (!ending.aborted) this.#fail(error)
      }
    })
    const assignment = this.#assignment
    if (assignment !== null) await this.#giveUp(assignment, generation, null)
    // A transaction that keeps failing must not make the group rebalance without a pause.
    this.#rewinds = assignment?.wasInVain ? this.#rewinds + 1 : 0
    if (this.#rewinds > 0) await pause(this.#clock, backoffMs(this.#rewinds - 1, 100, 10_000), this.#stopping.signal)
    generation.close()
  }

  /** Takes the generation's partitions, and follows their changes until `ending` aborts. */
  async #follow(generation: Generation, ending: AbortSignal): Promise<void> {
    // An empty transaction ends the last one, also a predecessor's, whose offsets would keep the group's from being stable.
    const { transactor } = this.#deps
    if (transactor !== null)
      await retryPassing(this.#reporter, ending, () => transactor.run(() => {}, { signal: ending }))
    if (this.#needsStarts) await this.#commitStarts(ending, generation)
    const deps = {
      ...this.#deps,
      fetcher: this.#fetcher,
      lateHandlers: this.#lateHandlers,
      isPaused: () => this.#isPaused,
      ending,
    }
    const assignment = new Assignment(deps, generation)
    await this.#take(assignment, generation.partitions, ending)
    while (this.#member.reassignment !== undefined) {
      const { partitions, confirm } = await this.#member.reassignment(ending)
      ending.throwIfAborted()
      if (assignment.except(partitions).length > 0) await this.#giveUp(assignment, generation, partitions)
      ending.throwIfAborted()
      if (confirm()) await this.#take(assignment, assignment.lacking(partitions), ending)
    }
    await pause(this.#clock, forEver, ending)
  }

  async #take(assignment: Assignment, partitions: readonly TopicPartition[], ending: AbortSignal): Promise<void> {
    const works = await assignment.add(partitions)
    this.#assignment = assignment
    if (partitions.length > 0) this.#log(`has got ${listOf(partitions)}`)
    const { onAssigned } = this.#deps.settings
    const call = async () => partitions.length > 0 && onAssigned?.(partitions, this)
    // The hook may load the positions from elsewhere, so no record is handled until it has succeeded.
    for (let failures = 0; !(await this.#awaitHook('onAssigned', call(), ending)); failures++) {
      await pause(this.#clock, backoffMs(failures, 100, 30_000), ending)
      ending.throwIfAborted()
    }
    if (ending.aborted) return
    assignment.start(works)
    this.#started = assignment
    this.#checkReady()
  }

  #checkReady(): void {
    if (this.#ready.isPending && this.#started?.isPlaced) this.#ready.reach()
  }

  /** Gives up all partitions except `kept`. With null, the assignment ends. */
  async #giveUp(assignment: Assignment, generation: Generation, kept: readonly TopicPartition[] | null): Promise<void> {
    const { graceMs, group, onRevoked } = this.#deps.settings
    const { lost } = generation
    const works = assignment.except(kept ?? [])
    await withDeadline(this.#clock, graceMs, [lost, this.#graceOver.signal], limit =>
      assignment.dispatcher.drain(works, limit),
    )
    try {
      if (!lost.aborted)
        await withDeadline(this.#clock, lastCommitMs, [lost, this.#cutOff.signal], signal =>
          assignment.commitLast(signal),
        )
    } catch (cause) {
      const message = `The last commit in the group ${group} failed, so some records may be handled again. ${messageOf(cause)}`
      if (!lost.aborted && assignment.hasUncommitted)
        this.#reporter.report(new KafkaError('UNREACHABLE', message, { cause }))
    }
    assignment.remove(works)
    if (kept === null) {
      assignment.close()
      this.#started = null
      this.#assignment = null
    }
    const partitions = works.map(({ cursor: { topic, partition } }) => ({ topic, partition }))
    if (partitions.length > 0) this.#log(`has ${lost.aborted ? 'lost' : 'given up'} ${listOf(partitions)}`)
    const call = async () => partitions.length > 0 && onRevoked?.(partitions, { isLost: lost.aborted })
    await this.#awaitHook('onRevoked', call())
  }

  /** Returns whether the hook succeeded. It has the grace time to end, which begins when `ending` aborts, or now. */
  async #awaitHook(
    name: 'onAssigned' | 'onRevoked',
    running: Promise<unknown>,
    ending?: AbortSignal,
  ): Promise<boolean> {
    const { graceMs } = this.#deps.settings
    if (this.#deps.settings[name] === undefined) return true
    try {
      if (ending !== undefined) await unlessAborted(running, ending).catch(() => {})
      await withDeadline(this.#clock, graceMs, [this.#cutOff.signal], signal => unlessAborted(running, signal))
      return true
    } catch (cause) {
      this.#reporter.report(new KafkaError('HANDLER_FAILED', `${name} failed: ${messageOf(cause)}`, { cause }))
      return false
    }
  }

  #log(event: string): void {
    this.#reporter.log('info', `The consumer of the group ${this.#deps.settings.group} ${event}.`)
  }
}

function listOf(partitions: readonly TopicPartition[]): string {
  const topics = Map.groupBy(partitions, ({ topic }) => topic)
  return Array.from(topics, ([topic, some]) => `${topic} [${some.map(({ partition }) => partition)}]`).join(', ')
}
