/**
 * The driver of the Raft core: feeds it one event at a time and performs its effects in order. A message that implies a
 * write is held until that write is durable.
 *
 *     propose → saveRaft → (sync) saved → apply → the state machine
 *                  └─ send after it is saved
 *
 * Proposals that arrive while earlier ones are neither durable here nor committed wait for those, and then go to the core
 * together. They share a write, a message to each follower and one notification of the state machine.
 *
 * A cluster of one node elects itself at once and needs no ticks.
 */
import type { LogIndex, NodeId } from '../base/ids.ts'
import { unreachable } from '../base/invariant.ts'
import { type RaftStatus, statusOf } from '../cluster/raft-status.ts'
import type { Clock } from '../io/clock.ts'
import { appliedOf, createRaft, isLeader, leaderOf, membershipOf, type Raft, step } from '../raft/core.ts'
import type {
  Effect,
  Proposal,
  RaftEvent,
  RaftOptions,
  RefusalReason,
  Role,
  Snapshot,
  Token,
  Write,
} from '../raft/events.ts'
import { contradictsCommitted } from '../raft/generations.ts'
import { lastIndex } from '../raft/log.ts'
import type { Member, Membership, MembershipChange } from '../raft/membership.ts'
import { isValidMessage } from '../raft/message-check.ts'
import type { Message } from '../raft/messages.ts'
import { choosesBackup } from '../raft/newest-backup.ts'
import type { RaftEntry } from '../raft/storage.ts'
import { ConfirmedLeadership } from './confirmed-leadership.ts'
import type { RaftSave } from './ports.ts'

/** The state machine to which entries are applied. It also receives Raft's other notifications. */
export interface RaftMachine {
  readonly apply: (entry: RaftEntry) => void
  /** Called after a sequence of entries has been applied, or a snapshot restored. */
  readonly afterApply: () => void
  readonly restore: (snapshot: Snapshot) => void
  /**
   * The checksum of the applied state, which members compare to detect divergence. Null if this state should not be
   * compared.
   */
  readonly checksum: () => number | null
  /** Encodes the whole state. */
  readonly encode: () => Buffer
  /** Encodes the state before the first entry. */
  readonly encodeEmpty: () => Buffer
  readonly onRole: (role: Role, term: number) => void
  readonly onMembership: () => void
  /** Called when the applied state differs from the leader's. */
  readonly onDiverged: (index: LogIndex) => void
  /** Called when the log lacks entries that this member has acknowledged. */
  readonly onLostEntries: () => void
}

export interface RaftDriverOptions extends Pick<RaftOptions, 'self' | 'settings' | 'restored' | 'initialMembership'> {
  readonly machine: RaftMachine
  readonly clock: Clock
  /** A follower applies at most this many entries at once, and the rest in `applyMore`. */
  readonly appliedAtOnceMax: number
  readonly save: (save: RaftSave) => void
  readonly send: (message: Message) => void
  /** Returns a new random election timeout, between the minimum and twice the minimum. */
  readonly drawElectionTicks: () => number
}

/** Members compare checksums of their applied states at every log index that is a multiple of this. */
const checksumEvery = 16
/**
 * The checksum interval of a standalone broker. It has no member to compare with, and the first checksum after a start
 * takes time in proportion to the number of segments. It still computes one now and then, because metadata changes are
 * kept in memory until the next checksum.
 */
const checksumEveryAlone = 16 * 1024

/** The most proposals that share a write. Applying them must not keep the event loop from clients for long. */
const proposalsMax = 64

type OnRefused = (reason: RefusalReason) => void
type OnRead = (index: LogIndex | null) => void

export class RaftDriver {
  readonly #raft: Raft
  readonly #options: RaftDriverOptions
  readonly #events: RaftEvent[] = []
  #isStepping = false
  /** Messages that wait for a write, in write order. */
  readonly #held: { readonly after: Write; readonly message: Message }[] = []
  #saved: Write = 0
  #token: Token = 0
  /** Proposals that the core has not yet accepted or refused. */
  readonly #asked = new Map<Token, OnRefused>()
  /** The proposals that wait for earlier ones, and their size. */
  #batch = { proposals: [] as Proposal[], bytes: 0 }
  readonly #reads = new Map<Token, OnRead>()
  readonly #confirmed: ConfirmedLeadership
  /** The members that have said since the last leader that they are damaged. */
  readonly #damagedPeers = new Set<NodeId>()
  #applied: LogIndex
  /** Committed entries that wait for `applyMore`. */
  #unapplied: readonly RaftEntry[] = []

  constructor(options: RaftDriverOptions) {
    this.#options = options
    const { self, settings, restored, initialMembership, drawElectionTicks } = options
    this.#raft = createRaft({ self, settings, restored, initialMembership, electionTicks: drawElectionTicks() })
    this.#applied = appliedOf(this.#raft)
    this.#confirmed = new ConfirmedLeadership(options.clock)
  }

  get status(): RaftStatus {
    return statusOf(this.#raft, this.#damagedPeers)
  }

  get isLeader(): boolean {
    return isLeader(this.#raft)
  }

  get leader(): NodeId | null {
    return leaderOf(this.#raft)?.nodeId ?? null
  }

  get membership(): Membership {
    return membershipOf(this.#raft)
  }

  get applied(): LogIndex {
    return this.#applied
  }

  get commit(): LogIndex {
    return this.#raft.commit
  }

  /** The end of this member's log. */
  get last(): LogIndex {
    return lastIndex(this.#raft.log)
  }

  /** The index up to which a snapshot replaces the log. */
  get snapshotIndex(): number {
    return this.#raft.snapshot?.index ?? 0
  }

  /** This member's whole log, committed or not. */
  get log(): Pick<RaftOptions['restored'], 'snapshot' | 'entries'> {
    return { snapshot: this.#raft.snapshot, entries: this.#raft.log.entries }
  }

  /** Whether this node is the only member. It then needs no votes and no ticks. */
  get isAlone(): boolean {
    const [seat, ...others] = this.membership
    return others.length === 0 && seat?.role === 'voter' && this.#isSelf(seat)
  }

  /** The only member needs ticks only for an election that waits for other nodes' backups. */
  get needsTicks(): boolean {
    return !this.isAlone || choosesBackup(this.#raft)
  }

  /** For a leader: for how long it may have been replaced without knowing it. Always 0 for the only voter. */
  get unconfirmedMs(): number {
    const hasRivals = this.membership.some(seat => seat.role === 'voter' && !this.#isSelf(seat))
    return hasRivals ? Math.max(this.#options.clock.monotonicMs() - this.#confirmed.atMs, 0) : 0
  }

  start(): void {
    if (this.isAlone) this.feed({ type: 'campaign' })
  }

  /**
   * Ticks the core, with the election timeout scaled by `slowdown`. The timeout's random part grows less, because that
   * part alone delays the election after a broken connection.
   */
  tick(slowdown = 1): void {
    const least = this.#options.settings.electionTicks
    const electionTicksMin = Math.ceil(slowdown * least)
    const random = Math.floor((this.#options.drawElectionTicks() - least) * Math.sqrt(slowdown))
    this.feed({ type: 'tick', electionTicks: electionTicksMin + random, electionTicksMin })
  }

  receive(message: Message): void {
    // A heartbeat never commits more than the follower has acknowledged. So a commit index beyond this member's log
    // means that the member has lost entries, which the leader will never resend.
    const isAhead = message.type === 'heartbeat' && message.term >= this.#raft.term && message.commit > this.last
    if (isAhead && isValidMessage(message) && this.#isSelf(message.to)) {
      this.#options.machine.onLostEntries()
      return
    }
    if (contradictsCommitted(this.#raft, message) && isValidMessage(message) && this.#isSelf(message.to)) {
      this.#applied = 0 as LogIndex
      this.#unapplied = []
      this.feed({ type: 'forget', data: this.#options.machine.encodeEmpty() })
    }
    this.#noteDamage(message)
    this.feed({ type: 'message', message })
  }

  #noteDamage(message: Message): void {
    if (message.type !== 'preVote' && message.type !== 'preVoteReply') return
    const isDamaged = message.type === 'preVote' ? message.isDamaged : message.isConditional
    if (isDamaged && this.leader === null) this.#damagedPeers.add(message.from.nodeId)
    else if (message.type === 'preVote') this.#damagedPeers.delete(message.from.nodeId)
  }

  /** Called when Raft's disk writes up to this number are durable. Sends the messages that waited for them. */
  saved(write: Write): void {
    if (write > this.#saved) this.#saved = write
    let count = 0
    while (count < this.#held.length && (this.#held[count] as { after: Write }).after <= this.#saved) count++
    if (count > 0) for (const { message } of this.#held.splice(0, count)) this.#options.send(message)
    this.feed({ type: 'persisted', write })
  }

  /** The caller learns of success by seeing the entry applied. `onRefused` is called if nothing was appended. */
  propose(data: Buffer, onRefused: OnRefused): void {
    const token = ++this.#token
    this.#asked.set(token, onRefused)
    this.#batch.proposals.push({ token, data })
    this.#batch.bytes += data.length
    const event = this.#takeBatch()
    if (event !== undefined) this.feed(event)
  }

  /** Returns the waiting proposals as one event, unless they should wait on. */
  #takeBatch(): RaftEvent | undefined {
    const { proposals, bytes } = this.#batch
    if (proposals.length === 0) return undefined
    const isFull = proposals.length >= proposalsMax || bytes >= this.#options.settings.appendBytesMax
    const isBusy = this.isLeader && this.last > Math.max(this.#raft.commit, this.#raft.log.durable)
    if ((isBusy || this.#isStepping) && !isFull) return undefined
    this.#batch = { proposals: [], bytes: 0 }
    return { type: 'propose', ...(proposals[0] as Proposal), more: proposals.slice(1) }
  }

  changeMembership(change: MembershipChange, onRefused: OnRefused): void {
    const token = ++this.#token
    this.#asked.set(token, onRefused)
    this.feed({ type: 'changeMembership', token, change })
  }

  /**
   * A ReadIndex request. `onRead` gets an index that covers everything committed at the time of the call, or null if
   * this member cannot confirm one.
   */
  read(onRead: OnRead): void {
    const token = ++this.#token
    this.#reads.set(token, onRead)
    this.feed({ type: 'read', token })
  }

  /** Takes a snapshot of everything that is applied. */
  saveSnapshot(): void {
    if (this.#applied <= this.snapshotIndex) return
    this.feed({ type: 'snapshotTaken', index: this.#applied, data: this.#options.machine.encode() })
  }

  /**
   * Like `saveSnapshot`, for a state that was encoded over some time. `index` is the applied index when the encoding
   * began.
   */
  keepSnapshot(index: LogIndex, data: Buffer): void {
    this.feed({ type: 'snapshotTaken', index, data })
  }

  /** Applies the next of the entries that wait. Call it on every tick. */
  applyMore(): void {
    if (this.#unapplied.length > 0 && !this.#isStepping) this.#run({ do: 'apply', entries: [] })
  }

  feed(event: RaftEvent): void {
    this.#events.push(event)
    if (!this.#isStepping) this.#run()
  }

  /** Performs `first`, and then feeds the core its events. */
  #run(first?: Effect): void {
    this.#isStepping = true
    try {
      if (first !== undefined) this.#perform(first)
      for (let next = this.#events.shift(); next !== undefined; next = this.#events.shift()) {
        const effects = step(this.#raft, next)
        this.#confirmed.follow(this.#raft)
        for (const effect of effects) this.#perform(effect)
      }
    } finally {
      this.#isStepping = false
    }
    const batch = this.#takeBatch()
    if (batch !== undefined) this.feed(batch)
  }

  #perform(effect: Effect): void {
    const { machine } = this.#options
    switch (effect.do) {
      case 'persist':
      case 'saveSnapshot':
        this.#options.save(effect)
        break
      case 'send': {
        const { message, after } = effect
        if (after === null || after <= this.#saved) this.#options.send(message)
        else this.#held.push({ after, message })
        break
      }
      case 'apply':
        this.#applyOrKeep(effect.entries)
        break
      case 'restore':
        this.#unapplied = []
        this.#applied = effect.snapshot.index
        machine.restore(effect.snapshot)
        machine.afterApply()
        break
      case 'role':
        if (effect.leader !== null) this.#damagedPeers.clear()
        machine.onRole(effect.role, effect.term)
        break
      case 'accepted':
        this.#asked.delete(effect.token)
        break
      case 'refused':
        this.#refuse(effect.token, effect.reason)
        break
      case 'readReady':
        this.#answerRead(effect.token, effect.index)
        break
      case 'readRefused':
        this.#answerRead(effect.token, null)
        break
      case 'membership':
        machine.onMembership()
        break
      // The proposer gets no response, and retries.
      case 'dropped':
        break
      case 'diverged':
        machine.onDiverged(effect.index)
        break
      default:
        unreachable(effect)
    }
  }

  /**
   * Applies committed entries. A follower applies a limited number, and keeps the rest for `applyMore`. A returning
   * node gets thousands at once, and its lease would expire if it applied them in one step.
   */
  #applyOrKeep(committed: readonly RaftEntry[]): void {
    const isWaiting = this.#unapplied.length > 0 && committed.length > 0
    const entries = this.#unapplied.concat(committed)
    const count = this.isLeader ? entries.length : isWaiting ? 0 : this.#options.appliedAtOnceMax
    this.#unapplied = entries.slice(count)
    for (const entry of entries.slice(0, count)) this.#apply(entry)
    if (count > 0) this.#options.machine.afterApply()
  }

  #apply(entry: RaftEntry): void {
    const { index } = entry
    this.#applied = index
    this.#options.machine.apply(entry)
    const isDue = index % checksumEvery === 0 && (!this.isAlone || index % checksumEveryAlone === 0)
    const checksum = isDue ? this.#options.machine.checksum() : null
    this.#events.push({ type: 'applied', index, checksum })
  }

  #refuse(token: Token, reason: RefusalReason): void {
    const onRefused = this.#asked.get(token)
    this.#asked.delete(token)
    onRefused?.(reason)
  }

  #answerRead(token: Token, index: LogIndex | null): void {
    const onRead = this.#reads.get(token)
    this.#reads.delete(token)
    onRead?.(index)
  }

  #isSelf({ nodeId, diskId }: Member): boolean {
    const { self } = this.#options
    return nodeId === self.nodeId && diskId === self.diskId
  }
}
