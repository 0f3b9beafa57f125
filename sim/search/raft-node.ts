/**
 * A member in the Raft search: the core, its disk, the writes and messages that wait for the disk, and a state machine
 * that records the entries it applies. It performs effects in order, as a driver does. It also checks what a driver
 * cannot: each entry is applied once, in order, and only after it is locally durable.
 *
 * Two things are normalized, so that equivalent states merge:
 *
 * - Write numbers are relative to the last durable write, because the core only compares them.
 * - Timers are reset. A follower has just stopped trusting its leader. A leader has just checked its quorum, and is
 *   about to abort any leadership transfer.
 *
 * This hides no bug. A follower that still trusted its leader would only ignore a candidate, which equals the loss of
 * that candidate's message.
 */
import type { LogIndex, NodeId, Term } from '../../src/base/ids.ts'
import { invariant } from '../../src/base/invariant.ts'
import { createRaft, step } from '../../src/raft/core.ts'
import type { Damage, Effect, RaftEvent, RaftSettings, Snapshot } from '../../src/raft/events.ts'
import { decodeMembership, type Member, type Membership } from '../../src/raft/membership.ts'
import type { Message } from '../../src/raft/messages.ts'
import type { Raft } from '../../src/raft/state.ts'
import { entryTypes, type HardState, type RaftEntry } from '../../src/raft/storage.ts'

export interface RaftNode {
  core: Raft
  readonly initialMembership: Membership
  disk: RaftDisk
  /** Writes that the core has issued and that are not yet durable, oldest first. */
  pending: PendingWrite[]
  /** Messages that are held until a write is durable. */
  held: HeldSend[]
  /** The entries that the state machine has applied, each encoded by `wordOf`. */
  applied: string[]
}

export interface RaftDisk {
  readonly hardState: HardState
  readonly snapshot: Snapshot | null
  readonly entries: readonly RaftEntry[]
  readonly damage?: Damage
}

type PendingWrite = Extract<Effect, { readonly do: 'persist' | 'saveSnapshot' }>

interface HeldSend {
  readonly message: Message
  readonly after: number
  /** The sort key. Held messages are sorted, because the order in which they were held is irrelevant. */
  readonly text: string
}

/** What a step reports to the environment. */
export type RaftNote =
  | { readonly kind: 'spent'; readonly budget: string }
  | { readonly kind: 'leads'; readonly nodeId: NodeId; readonly term: Term; readonly log: readonly string[] }
  | { readonly kind: 'committed'; readonly term: Term; readonly from: number; readonly words: readonly string[] }
  | { readonly kind: 'read'; readonly token: number; readonly index: LogIndex }

/** The context of one step of a node. */
export interface StepContext {
  readonly node: RaftNode
  readonly sends: Message[]
  readonly notes: RaftNote[]
}

export const settings: RaftSettings = {
  electionTicks: 2,
  heartbeatTicks: 1,
  inflightMessagesMax: 4,
  inflightBytesMax: 1 << 20,
  // One entry per append, which gives more ways for replication to stop halfway.
  appendBytesMax: 1,
  uncommittedBytesMax: 1 << 20,
  // Splits the snapshots of these small states into two or three chunks.
  snapshotChunkBytes: 64,
  trailingEntries: 0,
  waitingReadsMax: 4,
}

/**
 * The longest randomized election timeout, so that a follower stops trusting its leader at an earlier tick than the one
 * at which it campaigns.
 */
const electionTicks = settings.electionTicks * 2 - 1

export const memberOf = (id: number): Member => ({ nodeId: id as NodeId, diskId: `d${id}` as Member['diskId'] })

export const emptyDisk: RaftDisk = { hardState: { term: 0 as Term, votedFor: null }, snapshot: null, entries: [] }

/** Encodes an entry as a short string (a "word") of its term and contents. */
export function wordOf({ term, type, data }: RaftEntry): string {
  if (type === entryTypes.noop) return `${term}:`
  if (type === entryTypes.command) return `${term}:${data.toString('latin1')}`
  return `${term}:${seatsOf(decodeMembership(data))}`
}

/** Encodes a membership as a string. */
export const seatsOf = (membership: Membership): string =>
  membership.map(seat => `${seat.role}=${diskOf(seat)}`).join('+')

/** Extracts the encoded membership from the word of a membership entry. Returns null for any other entry. */
export const seatsOfWord = (word: string): string | null =>
  word.includes('=') ? word.slice(word.indexOf(':') + 1) : null

/** Encodes a member's node id and disk id as a string. */
export const diskOf = ({ nodeId, diskId }: Member): string => `${nodeId}/${diskId}`

/** The voters in an encoded membership. */
export function votersOf(seats: string): readonly string[] {
  return seats.split('+').flatMap(seat => (seat.startsWith('voter=') ? [seat.slice('voter='.length)] : []))
}

export function startNode(self: Member, initialMembership: Membership, disk: RaftDisk): RaftNode {
  const node: RaftNode = {
    core: createRaft({ self, settings, electionTicks, restored: disk, initialMembership }),
    initialMembership,
    disk,
    pending: [],
    held: [],
    applied: disk.snapshot === null ? [] : wordsOf(disk.snapshot),
  }
  // Any first event makes a damaged member write its new term.
  if (disk.damage !== undefined) take(startStep(node), { type: 'unreachable', nodeId: self.nodeId })
  return settled(node)
}

/** Restarts a node after a crash in which the disk keeps only the first `writesKept` pending writes. */
export function crashAndRestart(node: RaftNode, writesKept: number): RaftNode {
  const disk = node.pending.slice(0, writesKept).reduce(written, node.disk)
  return startNode(node.core.self, node.initialMembership, disk)
}

/** Restarts a node whose disk has lost its newest entries, and every term and vote that followed the remaining ones. */
export function damageAndRestart({ core, initialMembership, disk }: RaftNode, entriesLost: number): RaftNode {
  const entries = disk.entries.slice(0, disk.entries.length - entriesLost)
  const term = (entries.at(-1)?.term ?? disk.snapshot?.term ?? 0) as Term
  const damage = { votesThrough: disk.hardState.term, entriesThrough: disk.hardState.term }
  return startNode(core.self, initialMembership, { ...disk, hardState: { term, votedFor: null }, entries, damage })
}

export function startStep(node: RaftNode): StepContext {
  return { node, sends: [], notes: [] }
}

/** Passes an event to the core and performs the resulting effects. */
export function take(context: StepContext, event: RaftEvent): void {
  const { node } = context
  const before = { commit: node.core.commit, isLeader: node.core.role === 'leader', term: node.core.term }
  for (const effect of step(node.core, event)) perform(context, effect)
  const { core } = node
  invariant(core.term >= before.term, 'a term never goes back')
  if (core.role === 'leader' && (!before.isLeader || core.term !== before.term)) {
    context.notes.push({ kind: 'leads', nodeId: core.self.nodeId, term: core.term, log: wordsOfLog(node) })
  }
  invariant(core.commit >= before.commit, 'what is committed stays so')
  if (core.commit > before.commit) noteCommit(context, before.commit)
}

/** The oldest pending write becomes durable. */
export function completeWrite(context: StepContext): void {
  const { node } = context
  const [write, ...rest] = node.pending
  invariant(write !== undefined, 'only a pending write becomes durable')
  node.disk = written(node.disk, write)
  node.pending = rest
  const ready = node.held.filter(({ after }) => after <= write.write)
  node.held = node.held.filter(({ after }) => after > write.write)
  for (const { message } of ready) release(context, message)
  take(context, { type: 'persisted', write: write.write })
}

/** Ticks until the core changes its role or term, or sends a message. */
export function waitForTimer(context: StepContext): void {
  for (let ticks = 0; ticks <= electionTicks; ticks++) {
    const { role, term } = context.node.core
    const { length } = context.sends
    take(context, { type: 'tick', electionTicks })
    if (context.node.core.role !== role || context.node.core.term !== term || context.sends.length !== length) return
  }
}

/**
 * Holds a message until write `after` is durable. A duplicate is released once, with the earlier write, because a sent
 * message stays in flight forever.
 */
function hold(node: RaftNode, message: Message, after: number): void {
  const text = JSON.stringify(message)
  const place = node.held.findIndex(other => other.text >= text)
  if (place < 0) node.held.push({ message, after, text })
  else if (node.held[place]!.text !== text) node.held.splice(place, 0, { message, after, text })
  else if (node.held[place]!.after > after) node.held[place] = { message, after, text }
}

/** Normalizes the node's state, as described at the top of this file. */
export function settled(node: RaftNode): RaftNode {
  const { core } = node
  const { writes, log } = core
  const shift = writes.durable
  core.electionElapsed = core.role === 'leader' ? 0 : settings.electionTicks
  core.electionTimeout = electionTicks
  core.leading.heartbeatElapsed = 0
  if (core.leading.transfer !== null) core.leading.transfer.elapsed = settings.electionTicks - 1
  for (const follower of core.leading.followers.values()) follower.isActive = false
  if (shift === 0) return node
  writes.durable = 0
  writes.last -= shift
  writes.hardStateWrite = Math.max(writes.hardStateWrite - shift, 0)
  for (const writing of log.writing) Object.assign(writing, { write: writing.write - shift })
  if (core.restoring !== null) core.restoring.write -= shift
  node.pending = node.pending.map(write => ({ ...write, write: write.write - shift }))
  node.held = node.held.map(held => ({ ...held, after: held.after - shift }))
  return node
}

function perform(context: StepContext, effect: Effect): void {
  const { node } = context
  switch (effect.do) {
    case 'persist':
    case 'saveSnapshot':
      invariant(effect.write === lastWrite(node) + 1, 'writes are numbered one after the other')
      node.pending.push(effect)
      return
    case 'send':
      if (effect.after === null) release(context, effect.message)
      else hold(node, effect.message, effect.after)
      return
    case 'apply':
      apply(context, effect.entries)
      return
    case 'restore':
      invariant(node.disk.snapshot?.index === effect.snapshot.index, 'a snapshot is durable before it is restored')
      node.applied = wordsOf(effect.snapshot)
      take(context, { type: 'applied', index: effect.snapshot.index, checksum: null })
      return
    case 'readReady':
      context.notes.push({ kind: 'read', token: effect.token, index: effect.index })
      return
    case 'diverged':
      invariant(false, 'applied states are equal')
      return
    case 'accepted':
    case 'refused':
    case 'dropped':
    case 'readRefused':
    case 'role':
    case 'membership':
      return
  }
}

const lastWrite = ({ pending, core }: RaftNode) => pending.at(-1)?.write ?? core.writes.durable

/**
 * Sends a message, and checks that a vote, for the node itself or another, is durable first. With the check in
 * `written`, this ensures one vote per term and disk, whatever happens in between.
 */
function release({ node, sends }: StepContext, message: Message): void {
  const candidate = message.type === 'vote' ? node.core.self : message.to
  if (message.type === 'vote' || (message.type === 'voteReply' && (message.isGranted || message.isConditional))) {
    const { term, votedFor } = node.disk.hardState
    invariant(term === message.term && votedFor === candidate.nodeId, 'a vote is on the disk before it goes out')
  }
  sends.push(message)
}

function apply(context: StepContext, entries: readonly RaftEntry[]): void {
  const { node } = context
  for (const entry of entries) {
    invariant(entry.index === node.applied.length + 1, 'every entry is applied once, in order')
    invariant(entry.index <= node.core.commit, 'only what is committed is applied')
    const durable = durableEntry(node.disk, entry.index)
    invariant(
      durable !== undefined && wordOf(durable) === wordOf(entry),
      'nothing is applied before it is durable here',
    )
    node.applied.push(wordOf(entry))
  }
  take(context, { type: 'applied', index: node.applied.length as LogIndex, checksum: null })
}

function noteCommit(context: StepContext, before: number): void {
  const { core } = context.node
  const log = wordsOfLog(context.node)
  invariant(core.commit <= log.length, 'a member knows what it calls committed')
  context.notes.push({ kind: 'committed', term: core.term, from: before, words: log.slice(before, core.commit) })
}

function durableEntry(disk: RaftDisk, index: number): RaftEntry | undefined {
  return disk.entries.find(entry => entry.index === index)
}

/** The whole log as words, including the entries that the snapshot covers. */
export function wordsOfLog({ core }: RaftNode): readonly string[] {
  const snapshot = core.snapshot === null ? [] : wordsOf(core.snapshot).slice(0, core.log.beforeIndex)
  return [...snapshot, ...core.log.entries.map(wordOf)]
}

export function wordsOfDisk({ snapshot, entries }: RaftDisk): readonly string[] {
  const first = entries[0]?.index ?? Number.POSITIVE_INFINITY
  return [...(snapshot === null ? [] : wordsOf(snapshot).slice(0, first - 1)), ...entries.map(wordOf)]
}

/** Encodes a state machine's snapshot, which consists of the words that it has applied. */
export const snapshotData = (applied: readonly string[]): Buffer => Buffer.from(applied.join(' '), 'latin1')

const wordsOf = ({ data }: Snapshot): string[] => (data.length === 0 ? [] : data.toString('latin1').split(' '))

/** What the disk holds after a write. */
function written(disk: RaftDisk, write: PendingWrite): RaftDisk {
  checkVote(disk.hardState, write.hardState ?? disk.hardState)
  if (write.do === 'saveSnapshot') {
    const { snapshot, hardState, replacesLog } = write
    const entries = replacesLog ? [] : disk.entries.filter(({ index }) => index > snapshot.index)
    return { ...disk, hardState, snapshot, entries }
  }
  const { truncateFrom } = write
  const kept = truncateFrom === null ? disk.entries : disk.entries.filter(({ index }) => index < truncateFrom)
  return { ...disk, hardState: write.hardState ?? disk.hardState, entries: [...kept, ...write.entries] }
}

/** What the disk will hold if all pending writes complete. */
export function diskWhenDone({ disk, pending }: RaftNode): RaftDisk {
  return pending.reduce(written, disk)
}

function checkVote(before: HardState, after: HardState): void {
  invariant(after.term >= before.term, 'the term on a disk never goes back')
  const isKept = after.term > before.term || before.votedFor === null || after.votedFor === before.votedFor
  invariant(isKept, 'a disk gives one vote per term')
}
