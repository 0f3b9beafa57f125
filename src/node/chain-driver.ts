/**
 * The driver of the partition replication state machine (the core in `chain/`): feeds it one event at a time and
 * performs its effects in order. Produce requests come with a callback that receives their result. All other effects go
 * to the disk, to peers, or to the metadata as proposals.
 */
import type { NodeId, Offset, SegmentId, TopicId } from '../base/ids.ts'
import { invariant, unreachable } from '../base/invariant.ts'
import {
  advancesByTicks,
  type Chain,
  type ChainOptions,
  createChain,
  needsTicks,
  partitionsWithoutMetadata,
  step,
} from '../chain/core.ts'
import type {
  Acks,
  ChainCommand,
  ChainEffect,
  ChainEvent,
  NewBatch,
  ProduceResult,
  RestoredSegment,
} from '../chain/events.ts'
import type { ChainMessage, MessageOf, Peer } from '../chain/messages.ts'
import type { PartitionId, Placement, SealReason } from '../chain/segment.ts'
import type { ChainSettings } from '../chain/settings.ts'
import type { ThrottleSide } from '../cluster/broker-configs.ts'
import type { Command } from '../cluster/commands.ts'
import { hasRacks, type Metadata } from '../cluster/metadata.ts'
import { HeldPeerMessages } from './held-messages.ts'
import type { NodeObserver, NodePorts } from './ports.ts'
import { ReplicationThrottle } from './replication-throttle.ts'
import type { Ticker } from './ticker.ts'

export type OnResult = (result: ProduceResult) => void

export interface ChainDriverOptions {
  readonly settings: ChainSettings
  readonly isRestored: boolean
  readonly ports: NodePorts
  readonly node: {
    /** The current metadata, which holds the configs of the replication throttles. */
    readonly metadata: Metadata
    request(command: Command, timeoutMs: number, onEnd: () => void): void
  }
  /**
   * Proposes a metadata command. A repeated `proposal` number is a retry of the same request. The outcome is fed back
   * to the state machine as an event.
   */
  readonly propose: (proposal: number, command: ChainCommand) => void
  readonly place: (partition: PartitionId, reason: SealReason, avoid: readonly NodeId[]) => Placement | null
  readonly onHalt: (sentence: string) => void
  readonly ticker: Pick<Ticker, 'isResting' | 'isWatching' | 'hurry'>
}

/** The request id of produce requests with acks=0, which have no callback. Their results are discarded. */
const noToken = 0

export class ChainDriver {
  readonly #options: ChainDriverOptions
  readonly #ports: NodePorts
  readonly #observer: NodeObserver | undefined
  #chain: Chain | null = null
  #throttles: Readonly<Record<ThrottleSide, ReplicationThrottle>> | null = null
  readonly #heldMessages: HeldPeerMessages
  readonly #queuedEvents: ChainEvent[] = []
  /** Only with racks may a consumer read from a follower, and so wait for its commit offset. Updated at each tick. */
  #hasRacks = false
  #isStepping = false
  #lastToken = noToken
  readonly #produceCallbacks = new Map<number, OnResult>()

  constructor(options: ChainDriverOptions) {
    this.#options = options
    this.#ports = options.ports
    this.#observer = options.ports.observer
    this.#heldMessages = new HeldPeerMessages(options.ports.clock, (to, message) =>
      this.#ports.network.send(to, 'data', { type: 'chain', message }),
    )
  }

  /**
   * The replication state machine. Null until the node is registered, because earlier messages would come from an
   * incarnation that the cluster does not know.
   */
  get chain(): Chain | null {
    return this.#chain
  }

  /** The slowest tick rate that is sufficient for replication now. */
  get pace(): 'busy' | 'watching' | 'resting' {
    const chain = this.#chain
    if (chain === null || this.#throttles === null) return 'resting'
    const isThrottled = this.#throttles.leader.isWaiting || this.#throttles.follower.isWaiting
    const isCommitAwaited = this.#hasRacks && chain.unpublished.size > 0
    if (isThrottled || isCommitAwaited || this.#heldMessages.areAny || advancesByTicks(chain)) return 'busy'
    return needsTicks(chain) || this.#heldMessages.hasRiders ? 'watching' : 'resting'
  }

  begin(
    self: Peer,
    restored: readonly RestoredSegment[],
    start: Pick<ChainOptions, 'mayHaveLost' | 'isStandalone'>,
  ): void {
    invariant(this.#chain === null, 'a boot is registered once')
    const { settings, ports, node, isRestored } = this.#options
    const metadata = () => node.metadata
    const deps = { nodeId: self.nodeId, clock: ports.clock, metadata, resendMs: settings.resendMs }
    // A repair order from the controller can arrive before this node's metadata is current. The metadata is current
    // once it contains this node's registration.
    const isOutdated = () => {
      const { diskId, incarnation = 0 } = metadata().nodes.get(self.nodeId) ?? {}
      return diskId !== self.diskId || incarnation < self.incarnation
    }
    this.#throttles = {
      leader: new ReplicationThrottle({ ...deps, side: 'leader' }),
      follower: new ReplicationThrottle({ ...deps, side: 'follower', isOutdated }),
    }
    this.#chain = createChain({ self, settings, restored, ...start, isRestored, wallMs: ports.clock.nowMs() })
    this.#observer?.onChainStart(restored)
  }

  /** Passes a batch to the state machine. With acks=0, `onResult` is called only if the machine is not running. */
  produce(partition: PartitionId, batch: NewBatch, acks: Acks, onResult: OnResult): void {
    if (this.#chain === null) {
      onResult({ ok: false, error: 'NOT_LEADER_OR_FOLLOWER', isDefinite: true })
      return
    }
    let token = noToken
    if (acks !== 0) {
      token = ++this.#lastToken
      this.#produceCallbacks.set(token, onResult)
    }
    this.feed({ type: 'produce', token, partition, batch, acks })
  }

  feed(event: ChainEvent): void {
    if (event.type === 'tick') this.#hasRacks = hasRacks(this.#options.node.metadata.nodes)
    if (event.type === 'message') this.#receive(event)
    else this.#feed(event)
    if (event.type === 'durable') this.#heldMessages.release()
    else if (event.type === 'tick') this.#heldMessages.tick(event.nowMs)
    const { ticker } = this.#options
    const pace = ticker.isResting || ticker.isWatching ? this.pace : 'resting'
    if (pace !== 'resting') ticker.hurry(pace)
    if (event.type !== 'tick' || this.#chain === null) return
    this.#throttles?.leader.tick()
    this.#throttles?.follower.tick()
  }

  /**
   * Passes a peer's message to the state machine. A read request without an epoch copies a sealed segment to another
   * replica, so a replication throttle may delay it.
   */
  #receive(event: Extract<ChainEvent, { type: 'message' }>): void {
    const { from, message } = event
    const chain = this.#chain
    if ('partition' in message && this.#ports.hooks.isUnsettled?.(message.partition) === true) return
    if (message.type === 'read' && message.epoch === null) {
      const partition = chain?.segments.get(message.segment)?.partition
      if (partition !== undefined) {
        const proceed = (read: ChainMessage) => this.#feed({ ...event, message: read })
        this.#throttles?.leader.admit({ follower: from.nodeId, partition, read: message, proceed })
        return
      }
    } else if (message.type === 'readReply' && message.epoch === null) {
      const partition = chain?.repairs.get(message.segment)?.partition
      if (chain !== null && partition !== undefined)
        this.#throttles?.follower.replied(chain.self.nodeId, partition, message)
    }
    this.#feed(event)
  }

  #send({ to, channel, message }: Extract<ChainEffect, { do: 'send' }>): void {
    const chain = this.#chain
    if (message.type === 'read' && message.epoch === null) {
      const partition = chain?.repairs.get(message.segment)?.partition
      if (chain !== null && partition !== undefined) {
        const proceed = (read: ChainMessage) => this.#ports.network.send(to, channel, { type: 'chain', message: read })
        this.#throttles?.follower.admit({ follower: chain.self.nodeId, partition, read: message, proceed })
        return
      }
    } else if (message.type === 'readReply' && message.epoch === null) {
      const partition = chain?.segments.get(message.segment)?.partition
      if (partition !== undefined) this.#throttles?.leader.replied(to, partition, message)
    }
    if (channel !== 'data') this.#ports.network.send(to, channel, { type: 'chain', message })
    else if (message.type === 'commits' && !this.#hasRacks) this.#heldMessages.ride(to, message)
    else this.#heldMessages.send(to, message, this.#ports.storage.isPaced === true)
  }

  /** Sends each node the acknowledgements of one sync in one message. Returns the other effects. */
  #sendAcks(effects: readonly ChainEffect[]): ChainEffect[] {
    const others: ChainEffect[] = []
    const byNode = new Map<NodeId, MessageOf<'ack'>[]>()
    for (const effect of effects) {
      if (effect.do !== 'send' || effect.message.type !== 'ack') others.push(effect)
      else if (byNode.has(effect.to)) byNode.get(effect.to)?.push(effect.message)
      else byNode.set(effect.to, [effect.message])
    }
    for (const [to, acks] of byNode) {
      this.#heldMessages.releaseBefore(to)
      this.#ports.network.send(
        to,
        'data',
        acks.length > 1 ? { type: 'acks', acks } : { type: 'chain', message: acks[0]! },
      )
    }
    return others
  }

  #feed(event: ChainEvent): void {
    if (this.#chain === null) return
    if (this.#isStepping) {
      this.#queuedEvents.push(event)
      return
    }
    this.#isStepping = true
    try {
      if (event.type !== 'tick') this.#tickIfTimeIsStale(this.#chain)
      for (let next: ChainEvent | undefined = event; next !== undefined; next = this.#queuedEvents.shift()) {
        if (this.#chain !== null) this.#step(this.#chain, next)
      }
    } finally {
      this.#isStepping = false
    }
  }

  /**
   * Passes a lease to the state machine. At its first lease, this node has applied all metadata from before its start.
   * Partitions on disk whose topic the metadata lacks are dropped then, because no other event would report them.
   * Either the topic was deleted while the node was down, or the cluster was restored from backups and only this node's
   * backup had the topic.
   */
  lease(untilMs: number, isKnown: (topicId: TopicId) => boolean): void {
    const isFirst = this.#chain?.isCurrent === false
    this.feed({ type: 'lease', untilMs })
    if (!isFirst || this.#chain === null) return
    const unknown = partitionsWithoutMetadata(this.#chain).filter(({ topicId }) => !isKnown(topicId))
    if (unknown.length > 0) this.#ports.hooks.onUnknown?.(unknown)
    for (const partition of unknown) this.feed({ type: 'metadata', partition, record: null })
  }

  /** Stops the core. Pending produce requests fail with an indefinite error: their batches may or may not be stored. */
  end(): void {
    this.#chain = null
    this.#queuedEvents.length = 0
    this.#heldMessages.drop()
    const waiting = [...this.#produceCallbacks.values()]
    this.#produceCallbacks.clear()
    for (const onResult of waiting) onResult({ ok: false, error: 'NOT_LEADER_OR_FOLLOWER', isDefinite: false })
  }

  /**
   * Feeds the state machine an extra tick if needed, because it knows only the time of its last tick. That time is too
   * stale in two cases: the lease has expired since, or the node is idle and ticks rarely, so that a new timeout would
   * start too early.
   */
  #tickIfTimeIsStale(chain: Chain): void {
    if (chain.leaseUntilMs === Number.POSITIVE_INFINITY) return
    const { clock } = this.#ports
    const nowMs = clock.monotonicMs()
    const hasLeaseEnded = chain.nowMs < chain.leaseUntilMs && nowMs >= chain.leaseUntilMs
    if (hasLeaseEnded || this.#options.ticker.isResting) this.#step(chain, { type: 'tick', nowMs })
  }

  #step(chain: Chain, event: ChainEvent): void {
    const effects = step(chain, event, this.#ports.storage)
    this.#observer?.onChainStep(event, effects)
    const isSyncOfMany = event.type === 'durable' && effects.length > 1
    for (const effect of isSyncOfMany ? this.#sendAcks(effects) : effects) this.#perform(effect)
  }

  #perform(effect: ChainEffect): void {
    switch (effect.do) {
      case 'write':
        this.#ports.storage.write(effect.write, effect.record)
        break
      case 'send':
        this.#send(effect)
        break
      case 'answer':
        this.#completeProduce(effect.token, effect.result)
        break
      case 'propose':
        this.#propose(effect.proposal, effect.command)
        break
      case 'place': {
        const { partition, reason, avoid } = effect
        this.feed({ type: 'placement', partition, reason, next: this.#options.place(partition, reason, avoid) })
        break
      }
      case 'readable':
        this.#ports.hooks.onReadable?.(effect.partition, effect.highWatermark)
        break
      case 'halt':
        this.#options.onHalt(effect.sentence)
        break
      default:
        unreachable(effect)
    }
  }

  /**
   * Proposes a metadata command. `removeReplica` is held back until the segment's files are deleted, because on a
   * standalone broker only the metadata records that they exist.
   */
  #propose(proposal: number, command: ChainCommand): void {
    const hasFiles = command.do === 'removeReplica' && this.#ports.storage.hasFiles(command.segment)
    if (!hasFiles) this.#options.propose(proposal, command)
  }

  #completeProduce(token: number, result: ProduceResult): void {
    if (token === noToken) return
    const onResult = this.#produceCallbacks.get(token)
    invariant(onResult !== undefined, 'a request is answered once')
    this.#produceCallbacks.delete(token)
    onResult(result)
  }
}

/**
 * The offset up to which this node's replica of a segment is known to be committed, for when the metadata does not
 * state it. A closed replica whose segment the metadata no longer lists counts as committed to its end.
 */
export function localCommitOffset({ segments, writers }: Chain, id: SegmentId, isRecorded: boolean): Offset | null {
  const local = segments.get(id)
  if (local === undefined) return null
  if (!isRecorded && local.isClosed) return local.end
  return Math.min(local.end, Math.max(local.commit, writers.get(id)?.commit ?? local.base)) as Offset
}
