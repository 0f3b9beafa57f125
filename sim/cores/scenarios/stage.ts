/**
 * Helpers for writing a story, which is a scripted scenario about one partition. They find nodes by their role in the
 * partition, intercept messages, and wait for conditions.
 *
 * If a wait times out, the story ends without reaching its target state. The run's report counts how often each story
 * reaches it.
 */
import type { NodeId, SegmentId } from '../../../src/base/ids.ts'
import type { Prng } from '../../../src/base/prng.ts'
import type { ChainMessage } from '../../../src/chain/messages.ts'
import { fenceQuorumOf, type Partition, partitionKey, type Segment } from '../../../src/chain/segment.ts'
import type { LocalSegment, SegmentRecovery, Writer } from '../../../src/chain/state.ts'
import { decodeCommand, type ReadCommand } from '../../../src/cluster/commands.ts'
import type { PeerMessage } from '../../../src/node/peer-messages.ts'
import { reachedByMajority } from '../../../src/raft/membership.ts'
import { entryTypes } from '../../../src/raft/storage.ts'
import type { Cluster } from '../cluster.ts'
import type { SimNode } from '../node.ts'
import { type ProducerStyle, steadyStyle } from '../producer.ts'
import type { ClusterRun, ClusterScenario } from '../run.ts'
import { type Staging, staged } from './staging.ts'

/** Ends a story early, because a condition that it needs did not occur. */
class StoryAborted extends Error {}

/** A predicate that selects messages. */
export type MessageFilter = (from: number, to: number, message: PeerMessage) => boolean

const waitLimitMs = 15_000

export function story(
  name: string,
  title: string,
  staging: Staging | ((prng: Prng) => Staging),
  tell: (stage: Stage) => void,
): ClusterScenario {
  const run = (clusterRun: ClusterRun): void => {
    try {
      tell(new Stage(clusterRun))
      if (!clusterRun.cluster.isBroken) clusterRun.reach(name)
    } catch (error) {
      if (!(error instanceof StoryAborted)) throw error
      clusterRun.cluster.note(`the story ends here: ${error.message}`)
    }
  }
  return { name, title, conditions: staged(staging), run }
}

/** The partition that stories act on. */
const partition = 0

export class Stage {
  readonly run: ClusterRun
  readonly cluster: Cluster
  readonly prng: Prng

  constructor(run: ClusterRun) {
    this.run = run
    this.cluster = run.cluster
    this.prng = run.prng.fork()
  }

  // ── nodes by role

  get record(): Partition {
    return this.cluster.record(partition) as Partition
  }

  /** The last segment of the chain: open, or about to be sealed. */
  get open(): Segment {
    return this.cluster.openSegment(partition)
  }

  segment(id: SegmentId): Segment | undefined {
    return this.record.chain.find(segment => segment.id === id)
  }

  get writer(): NodeId {
    return this.open.writer
  }

  /** The replicas of the open segment besides its writer. */
  get others(): NodeId[] {
    return this.open.replicas.map(({ nodeId }) => nodeId).filter(nodeId => nodeId !== this.writer)
  }

  get allNodes(): NodeId[] {
    return this.cluster.hosts.map(({ nodeId }) => nodeId)
  }

  allBut(...nodes: readonly number[]): NodeId[] {
    return this.allNodes.filter(nodeId => !nodes.includes(nodeId))
  }

  node(nodeId: number): SimNode | null {
    return this.cluster.host(nodeId).node
  }

  /** The writer's state for a segment on the given node, or null if that node is not writing it. */
  writing(nodeId: number = this.writer, id: SegmentId = this.open.id): Writer | null {
    return this.node(nodeId)?.chain?.writers.get(id) ?? null
  }

  replicaAt(nodeId: number, id: SegmentId = this.open.id): LocalSegment | null {
    return this.node(nodeId)?.chain?.segments.get(id) ?? null
  }

  /** The partition as the given node's metadata has it. */
  recordAt(nodeId: number): Partition | null {
    return this.node(nodeId)?.metadata.partition(this.cluster.partitionId(partition)) ?? null
  }

  recoveryAt(nodeId: number): SegmentRecovery | null {
    const chain = this.node(nodeId)?.chain ?? null
    const recovering = chain?.partitions.get(partitionKey(this.cluster.partitionId(partition)))?.recovering ?? null
    return recovering === null ? null : (chain?.recoveries.get(recovering) ?? null)
  }

  /** A node that is currently recovering the partition, or null if there is none. */
  get recoverer(): NodeId | null {
    return this.allNodes.find(nodeId => this.recoveryAt(nodeId) !== null) ?? null
  }

  // ── time

  wait(forMs: number): void {
    this.cluster.run(forMs)
    if (this.cluster.isBroken) throw new StoryAborted('something broke')
  }

  /** Runs the cluster until `isTrue`. Ends the story if that takes longer than `limitMs`. */
  until(what: string, isTrue: () => boolean, limitMs = waitLimitMs): void {
    if (!this.cluster.until(isTrue, limitMs)) throw new StoryAborted(`waited in vain for ${what}`)
    this.cluster.note(what)
  }

  /** Like `until`, but polls only every `everyMs`. For conditions that are expensive or that retry an action. */
  untilNowAndThen(what: string, isTrue: () => boolean, everyMs = 100, limitMs = waitLimitMs): void {
    for (let waitedMs = 0; !isTrue(); waitedMs += everyMs) {
      if (waitedMs >= limitMs) throw new StoryAborted(`waited in vain for ${what}`)
      this.wait(everyMs)
    }
    this.cluster.note(what)
  }

  /** Ends the story early, because the run has diverged from its script. */
  cut(why: string): never {
    throw new StoryAborted(why)
  }

  /** Asserts a condition that must hold for every seed. A violation is reported as an anomaly. */
  promise(isTrue: boolean, sentence: string): void {
    if (!isTrue) this.cluster.witness.report('story', sentence)
  }

  /**
   * Warms up: waits until the open segment has all its replicas and some committed records, and then a random time
   * more.
   */
  begin(): void {
    const { replicas } = this.cluster.tuning
    this.until('there are all copies', () => this.open.replicas.length === replicas)
    this.until('records are committed', () => this.committed() > this.open.base + 10)
    this.wait(this.prng.between(50, 800))
  }

  committed(nodeId: number = this.writer): number {
    return this.writing(nodeId)?.commit ?? 0
  }

  /** Whether the writer has appended records that are not yet committed. */
  get isInFlight(): boolean {
    const writing = this.writing()
    return writing !== null && writing.next > writing.commit
  }

  /** Whether everything that the writer has appended is committed and durable on all replicas of the open segment. */
  get isEverywhere(): boolean {
    const writing = this.writing()
    if (writing === null || writing.commit !== writing.next || writing.commit === writing.base) return false
    return this.open.replicas.every(({ nodeId }) => this.replicaAt(nodeId)?.durableEnd === writing.commit)
  }

  /** Waits until segment `after` is sealed and a later segment has committed records. */
  untilGoesOn(after: SegmentId, limitMs = waitLimitMs): void {
    const goesOn = () => this.open.id !== after && this.open.state === 'open' && this.committed() > this.open.base
    this.until('the next segment has commits', goesOn, limitMs)
  }

  untilSealing(id: SegmentId): void {
    this.until('somebody recovers the segment', () => this.open.id !== id || this.open.state === 'sealing')
  }

  untilSealed(id: SegmentId, limitMs = waitLimitMs): void {
    this.until('the segment is sealed', () => this.open.id !== id, limitMs)
  }

  /** Stalls a node until `isTrue`, and then lets it resume. */
  asleepUntil(nodeId: number, what: string, isTrue: () => boolean, limitMs = waitLimitMs): void {
    const napMs = 25
    this.cluster.stall(nodeId, napMs)
    for (let waitedMs = 0; !isTrue(); waitedMs += napMs / 2) {
      if (waitedMs >= limitMs) throw new StoryAborted(`waited in vain for ${what}`)
      this.cluster.host(nodeId).stall(napMs)
      this.cluster.until(isTrue, napMs / 2)
      if (this.cluster.isBroken) throw new StoryAborted('something broke')
    }
    this.cluster.note(what)
  }

  // ── Raft leadership

  /** Transfers the Raft leadership until all running nodes follow one of `nodes`. Returns that leader. */
  leadAmong(nodes: readonly number[]): NodeId {
    let leads: NodeId | null = null
    this.untilNowAndThen(
      `one of ${nodes} leads`,
      () => {
        const { leader, live } = this.cluster
        if (leader === null || !live.every(node => node.leader === leader.host.nodeId)) return false
        leads = leader.host.nodeId
        if (nodes.includes(leads)) return true
        leader.transfer(this.prng.pick(nodes) as NodeId)
        return false
      },
      250,
    )
    return leads as unknown as NodeId
  }

  leadAwayFrom(...nodes: readonly number[]): NodeId {
    return this.leadAmong(this.allBut(...nodes))
  }

  leadWithout(...nodes: readonly number[]): void {
    this.leadAwayFrom(...nodes)
    this.untilMajorityWithout(...nodes)
  }

  /**
   * Waits until the voters other than `nodes` are a majority. Call it before their disks are wiped, because a young
   * cluster has few voters and would lose its majority for good.
   */
  untilMajorityWithout(...nodes: readonly number[]): void {
    this.until('the other voters are a majority', () => {
      const { leader } = this.cluster
      if (!leader?.isMembershipCommitted) return false
      return reachedByMajority(leader.membership, ({ nodeId }) => Number(!nodes.includes(nodeId))) === 1
    })
  }

  /** Cuts the link between two nodes, and both notice it. Returns the function that heals it. */
  disconnect(oneId: NodeId, twoId: NodeId): () => void {
    const one = this.node(oneId)
    const two = this.node(twoId)
    if (one === null || two === null) return this.cut('a node is down')
    this.cluster.cut([oneId], [twoId])
    one.losePeer(two)
    two.losePeer(one)
    return () => {
      this.cluster.heal([oneId], [twoId])
      one.gainPeer(two)
      two.gainPeer(one)
    }
  }

  // ── controller orders

  /** Orders a roll that keeps the same writer and replicas. */
  roll(): void {
    const { writer, writerIncarnation, replicas, ackQuorum } = this.open
    const next = { writer, writerIncarnation, replicas, ackQuorum }
    const id = this.cluster.partitionId(partition)
    this.node(writer)?.feed({ type: 'placement', partition: id, reason: 'size', next })
  }

  /** Orders a roll to a different writer. */
  rotate(): void {
    this.untilNowAndThen('the writer is told to hand over', () => this.cluster.rotate(partition))
  }

  /** Orders a node to recover the open segment, as the controller would, even if nothing has failed. */
  recover(nodeId: number): void {
    const { leader } = this.cluster
    const id = this.cluster.partitionId(partition)
    const next = leader?.placementAway(id) ?? null
    if (next === null) throw new StoryAborted('there is no place for the next segment')
    this.node(nodeId)?.feed({ type: 'recover', partition: id, segment: this.open.id, next, spares: [] })
  }

  // ── clients

  /** Waits until a producer receives a new acks=all acknowledgement. */
  untilWritten(limitMs = waitLimitMs): void {
    const sinceMs = this.cluster.nowMs
    this.until('records are acknowledged', () => this.run.clients.lastAcknowledgedAtMs(partition) > sinceMs, limitMs)
  }

  addProducer(style: Partial<ProducerStyle>): void {
    this.run.clients.addProducer(partition, { ...steadyStyle(this.prng, 20), ...style })
  }

  /** Advances the log start offset, and retries until the request succeeds. */
  trim(offset: number): void {
    let isDone = false
    const ask = () => {
      if (!isDone) this.run.clients.trim(partition, offset, () => (isDone = true))
      return isDone
    }
    this.untilNowAndThen('the log start moves', ask, 200)
  }

  // ── messages

  /** Holds back matching messages from now on, until `letGo` or `forget` is called. */
  hold(isMeant: MessageFilter): HeldBack {
    return new HeldBack(this.cluster, isMeant)
  }

  /** Drops matching messages until the returned function is called. */
  lose(isMeant: MessageFilter): () => void {
    const held = this.hold(isMeant)
    return () => held.forget()
  }

  /** Counts matching messages as they are sent. */
  watch(isMeant: MessageFilter): { count: number } {
    const seen = { count: 0 }
    this.cluster.network.interceptors.unshift((from, to, message) => {
      if (isMeant(from, to, message as PeerMessage)) seen.count += 1
      return false
    })
    return seen
  }

  // ── data loss after disks were destroyed

  /** Excuses the loss of each segment that has too few disks left. Call it after wiping the disks. */
  excuseLosses(): void {
    for (const { index } of this.cluster.partitions) {
      for (const segment of this.cluster.record(index)?.chain ?? []) {
        const kept = segment.replicas.filter(({ nodeId, diskId }) => this.cluster.diskIdOf(nodeId) === diskId)
        const whole = kept.filter(({ nodeId }) => segment.complete?.includes(nodeId) ?? true)
        const needed = segment.end === null ? fenceQuorumOf(segment) : 1
        if (whole.length < needed) this.run.giveUp(index, segment.base, segment.end ?? Number.POSITIVE_INFINITY)
      }
    }
  }
}

export class HeldBack {
  readonly kept: { readonly from: number; readonly to: number; readonly message: PeerMessage; deliver(): void }[] = []
  readonly #cluster: Cluster
  readonly #intercept: Cluster['network']['interceptors'][number]

  constructor(cluster: Cluster, isMeant: MessageFilter) {
    this.#cluster = cluster
    this.#intercept = (from, to, message, deliver) => {
      if (!isMeant(from, to, message as PeerMessage)) return false
      this.kept.push({ from, to, message: message as PeerMessage, deliver })
      return true
    }
    cluster.network.interceptors.push(this.#intercept)
  }

  /** Stops intercepting and delivers the held messages, in their original or in reverse order. */
  letGo(order: 'in order' | 'backwards' = 'in order'): void {
    this.#stop()
    const kept = this.kept.splice(0)
    if (order === 'backwards') kept.reverse()
    for (const { deliver } of kept) this.#cluster.timeline.after(0, null, deliver)
  }

  /** Stops intercepting and discards the held messages. */
  forget(): void {
    this.#stop()
    this.kept.length = 0
  }

  #stop(): void {
    const { interceptors } = this.#cluster.network
    const at = interceptors.indexOf(this.#intercept)
    if (at >= 0) interceptors.splice(at, 1)
  }
}

// ── message predicates

/** Whether this is a chain message of one of `types`. Without `types`, any chain message matches. */
export function isChain(message: PeerMessage, ...types: readonly ChainMessage['type'][]): boolean {
  if (message.type === 'acks') return types.length === 0 || types.includes('ack')
  return message.type === 'chain' && (types.length === 0 || types.includes(message.message.type))
}

/** Whether this is a non-empty append to segment `id`. */
export function isAppendOf(message: PeerMessage, id: SegmentId): boolean {
  return (
    message.type === 'chain' &&
    message.message.type === 'append' &&
    message.message.segment === id &&
    message.message.batches.length > 0
  )
}

/** Whether this message proposes a command of type `does` to the Raft leader. */
export function isProposalOf(message: PeerMessage, does: ReadCommand['do']): boolean {
  return message.type === 'propose' && doesCommand(message.command, does)
}

/** Whether this is a Raft append that contains a command of type `does`. */
export function isReplicating(message: PeerMessage, does: ReadCommand['do']): boolean {
  if (message.type !== 'raft' || message.message.type !== 'append') return false
  return message.message.entries.some(entry => entry.type === entryTypes.command && doesCommand(entry.data, does))
}

function doesCommand(data: Buffer, does: ReadCommand['do']): boolean {
  const decoded = decodeCommand(data)
  return 'command' in decoded && decoded.command.do === does
}
