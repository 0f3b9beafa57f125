/**
 * Drives the Raft core: feeds it one event after the other, and performs its effects in their order. A message that implies a
 * write waits until that is durable.
 *
 *     propose → saveRaft → (sync) saved → apply → the machine
 *                  └─ send after it is saved
 *
 * A group of one elects itself at once and needs no ticks.
 */
import type { LogIndex, NodeId } from '../base/ids.ts'
import { unreachable } from '../base/invariant.ts'
import { type RaftStatus, statusOf } from '../cluster/raft-status.ts'
import type { Clock } from '../io/clock.ts'
import { appliedOf, createRaft, isLeader, leaderOf, membershipOf, type Raft, step } from '../raft/core.ts'
import type { Effect, RaftEvent, RaftOptions, RefusalReason, Role, Snapshot, Token, Write } from '../raft/events.ts'
import { contradictsCommitted } from '../raft/generations.ts'
import { lastIndex } from '../raft/log.ts'
import type { Member, Membership, MembershipChange } from '../raft/membership.ts'
import { isSound } from '../raft/message-check.ts'
import type { Message } from '../raft/messages.ts'
import type { RaftEntry } from '../raft/storage.ts'
import { ConfirmedLead } from './confirmed-lead.ts'
import type { RaftSave } from './ports.ts'

/** What the entries are for, and who hears of the rest. */
export interface RaftMachine {
  readonly apply: (entry: RaftEntry) => void
  /** A run of entries has been applied, or a snapshot restored. */
  readonly afterApply: () => void
  readonly restore: (snapshot: Snapshot) => void
  /** Null: this state is not compared. */
  readonly checksum: () => number | null
  /** The whole state. */
  readonly encode: () => Buffer
  /** The state before the first entry. */
  readonly encodeEmpty: () => Buffer
  readonly onRole: (role: Role, term: number) => void
  readonly onMembership: () => void
  /** The applied state is not the leader's. */
  readonly onDiverged: (index: LogIndex) => void
  /** The log lacks entries that this member has acknowledged. */
  readonly onLostEntries: () => void
}

export interface RaftDriverOptions extends Pick<RaftOptions, 'self' | 'settings' | 'restored' | 'initialMembership'> {
  readonly machine: RaftMachine
  readonly clock: Clock
  readonly save: (save: RaftSave) => void
  readonly send: (message: Message) => void
  /** A fresh draw, from the least election timeout up to its double. */
  readonly drawElectionTicks: () => number
}

/** Members compare their states at these indexes. */
const checksumEvery = 16
/**
 * By itself a node has nobody to compare with, and the first sum after a start costs as much as there are segments. Until it is taken, what
 * has changed is kept for it.
 */
const checksumEveryAlone = 16 * 1024

type OnRefused = (reason: RefusalReason) => void
type OnRead = (index: LogIndex | null) => void

export class RaftDriver {
  readonly #raft: Raft
  readonly #options: RaftDriverOptions
  readonly #events: RaftEvent[] = []
  #isStepping = false
  /** Messages that wait for a write, in its order. */
  readonly #held: { readonly after: Write; readonly message: Message }[] = []
  #saved: Write = 0
  #token: Token = 0
  /** Until the core has taken or refused them. */
  readonly #asked = new Map<Token, OnRefused>()
  readonly #reads = new Map<Token, OnRead>()
  readonly #confirmed: ConfirmedLead
  #applied: LogIndex

  constructor(options: RaftDriverOptions) {
    this.#options = options
    const { self, settings, restored, initialMembership, drawElectionTicks } = options
    this.#raft = createRaft({ self, settings, restored, initialMembership, electionTicks: drawElectionTicks() })
    this.#applied = appliedOf(this.#raft)
    this.#confirmed = new ConfirmedLead(options.clock)
  }

  get status(): RaftStatus {
    return statusOf(this.#raft)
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

  /** Up to here a snapshot stands for the log. */
  get snapshotIndex(): number {
    return this.#raft.snapshot?.index ?? 0
  }

  /** All that this member has, committed or not. */
  get log(): Pick<RaftOptions['restored'], 'snapshot' | 'entries'> {
    return { snapshot: this.#raft.snapshot, entries: this.#raft.log.entries }
  }

  /** The only member needs nobody's vote, and no ticks. */
  get isAlone(): boolean {
    const [seat, ...others] = this.membership
    return others.length === 0 && seat?.role === 'voter' && this.#isSelf(seat)
  }

  /** Of a leader: for how long it may have been replaced without knowing it. The only voter cannot be. */
  get unconfirmedMs(): number {
    const hasRivals = this.membership.some(seat => seat.role === 'voter' && !this.#isSelf(seat))
    return hasRivals ? Math.max(this.#options.clock.monotonicMs() - this.#confirmed.atMs, 0) : 0
  }

  start(): void {
    if (this.isAlone) this.feed({ type: 'campaign' })
  }

  tick(): void {
    this.feed({ type: 'tick', electionTicks: this.#options.drawElectionTicks() })
  }

  receive(message: Message): void {
    // A heartbeat commits no more than the follower has acknowledged, and the leader never sends those entries again.
    const isAhead = message.type === 'heartbeat' && message.term >= this.#raft.term && message.commit > this.last
    if (isAhead && isSound(message) && this.#isSelf(message.to)) {
      this.#options.machine.onLostEntries()
      return
    }
    if (contradictsCommitted(this.#raft, message) && isSound(message) && this.#isSelf(message.to)) {
      this.#applied = 0 as LogIndex
      this.feed({ type: 'forget', data: this.#options.machine.encodeEmpty() })
    }
    this.feed({ type: 'message', message })
  }

  /** All writes up to this one are durable. */
  saved(write: Write): void {
    if (write > this.#saved) this.#saved = write
    let count = 0
    while (count < this.#held.length && (this.#held[count] as { after: Write }).after <= this.#saved) count++
    if (count > 0) for (const { message } of this.#held.splice(0, count)) this.#options.send(message)
    this.feed({ type: 'persisted', write })
  }

  /** Who takes it sees it applied; `onRefused` is called where nothing has happened. */
  propose(data: Buffer, onRefused: OnRefused): void {
    const token = ++this.#token
    this.#asked.set(token, onRefused)
    this.feed({ type: 'propose', token, data })
  }

  changeMembership(change: MembershipChange, onRefused: OnRefused): void {
    const token = ++this.#token
    this.#asked.set(token, onRefused)
    this.feed({ type: 'changeMembership', token, change })
  }

  /** `onRead` gets the index behind which nothing was committed when this was asked; null where this member cannot tell. */
  read(onRead: OnRead): void {
    const token = ++this.#token
    this.#reads.set(token, onRead)
    this.feed({ type: 'read', token })
  }

  /** Lets a snapshot stand for all that is applied. */
  saveSnapshot(): void {
    if (this.#applied <= this.snapshotIndex) return
    this.feed({ type: 'snapshotTaken', index: this.#applied, data: this.#options.machine.encode() })
  }

  /** The same with a state that was encoded over some time: `index` is what was applied when that began. */
  keepSnapshot(index: LogIndex, data: Buffer): void {
    this.feed({ type: 'snapshotTaken', index, data })
  }

  feed(event: RaftEvent): void {
    this.#events.push(event)
    if (this.#isStepping) return
    this.#isStepping = true
    try {
      for (let next = this.#events.shift(); next !== undefined; next = this.#events.shift()) {
        const effects = step(this.#raft, next)
        this.#confirmed.follow(this.#raft)
        for (const effect of effects) this.#perform(effect)
      }
    } finally {
      this.#isStepping = false
    }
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
        for (const entry of effect.entries) this.#apply(entry)
        machine.afterApply()
        break
      case 'restore':
        this.#applied = effect.snapshot.index
        machine.restore(effect.snapshot)
        machine.afterApply()
        break
      case 'role':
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
      // Whoever asked hears nothing, and asks again.
      case 'dropped':
        break
      case 'diverged':
        machine.onDiverged(effect.index)
        break
      default:
        unreachable(effect)
    }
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
