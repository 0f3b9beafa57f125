/**
 * One incarnation of a node: Raft and the metadata, leases, the controller while it is the Raft leader, and the
 * partition replication state machine (the chain core). The clock, disk and network are injected, so production and the
 * simulator run the same code.
 *
 *     identity saved ──► registered with the cluster ──► chain core starts ──► … ──► stop: hand-over
 *           Raft runs from the very start
 *
 * Nothing here blocks: every event arrives through a method call, and is fully handled when that call returns.
 */
import type { LogIndex, NodeId, Offset, SegmentId, TopicId } from '../base/ids.ts'
import { invariant, unreachable } from '../base/invariant.ts'
import type { Chain } from '../chain/core.ts'
import type { ProposalOutcome } from '../chain/events.ts'
import type { Peer } from '../chain/messages.ts'
import type { Command } from '../cluster/commands.ts'
import type { FreeSpace } from '../cluster/control/free-space.ts'
import type { ChainOrder } from '../cluster/control/round.ts'
import { hasLeft } from '../cluster/departures.ts'
import { Metadata } from '../cluster/metadata.ts'
import type { Outcome } from '../cluster/outcome.ts'
import type { RaftStatus } from '../cluster/raft-status.ts'
import { lostStateText, RefusedDiskError } from '../cluster/refused-disk.ts'
import { encodeMetadata, encodeMetadataInSteps } from '../cluster/snapshot.ts'
import { runSteps } from '../io/steps.ts'
import type { Snapshot } from '../raft/events.ts'
import { isVoter, type Membership } from '../raft/membership.ts'
import type { RaftEntry } from '../raft/storage.ts'
import { AppliedMetadata } from './applied-metadata.ts'
import { ChainDriver } from './chain-driver.ts'
import { ClusterConditions } from './conditions/conditions.ts'
import { ControllerLoop } from './controller-loop.ts'
import { handOverPortsOf, ShutdownHandOver } from './hand-over.ts'
import { NodeLeases } from './leases.ts'
import { LinearizableReads } from './linearizable-reads.ts'
import { PartitionTrafficMeter } from './load-meter.ts'
import { placeNextSegment, withinReach } from './next-segment.ts'
import { NodePartitions } from './partitions.ts'
import { type PeerMessage, singleAcks } from './peer-messages.ts'
import { PeerStates } from './peer-states.ts'
import type { IncarnationIdentity, NodePorts, NodeSettings, NodeStart } from './ports.ts'
import { MetadataProposals } from './proposals.ts'
import { RaftDriver } from './raft-driver.ts'
import { NodeRegistration } from './registration.ts'
import { type Request, requestError } from './requests.ts'
import { backupsMs, catchUpMs, electionMsMax, handOverMs, proposeMs, slownessMsMax } from './settings.ts'
import { isDurableInStore, MetadataUploadTracker } from './stored-metadata.ts'
import { isPaced, type Pace, paceOf, Ticker } from './ticker.ts'
import { draw, type NodeView } from './view.ts'
import { DiskRollbackDetector } from './witnesses.ts'

export class Node implements NodeView {
  readonly ports: NodePorts
  readonly settings: NodeSettings
  readonly partitions: NodePartitions
  readonly stored = new MetadataUploadTracker(this)
  readonly load = new PartitionTrafficMeter(this)
  readonly conditions = new ClusterConditions(this)
  readonly #start: NodeStart
  readonly #applied: AppliedMetadata
  readonly #raft: RaftDriver
  readonly #chain: ChainDriver
  readonly #proposals: MetadataProposals
  readonly #registration: NodeRegistration
  readonly #leases: NodeLeases
  readonly #control: ControllerLoop
  readonly #reads: LinearizableReads
  readonly #peers = new PeerStates()
  readonly #witnesses: DiskRollbackDetector
  readonly #ticker: Ticker
  #isLeaving = false
  #stopping: Promise<void> | null = null
  #wasLeader = false
  #knownLeader: NodeId | null = null
  #isOver = false
  /**
   * True after a restore from a backup. The controller opens no segment until ids and epochs belong to a new cluster
   * generation.
   */
  awaitsNewGeneration: boolean

  constructor(ports: NodePorts, start: NodeStart) {
    const { settings, identity, raft, initialMembership } = start
    const { storage, network, hooks, observer } = ports
    this.ports = ports
    this.settings = settings
    this.#start = start
    this.awaitsNewGeneration = start.isRestored === true
    this.#ticker = new Ticker(ports.clock, settings, {
      tick: (nowMs, raftTicks, lateMs) => this.#enter(() => this.#tick(nowMs, raftTicks, lateMs)),
      pace: () => this.#pace,
      slowdown: () => this.conditions.own.slowdown,
      isPaced: () => isPaced(this),
    })
    this.#applied = new AppliedMetadata(ports, raft.snapshot)
    this.#witnesses = new DiskRollbackDetector(this)
    const { electionTicks } = settings.raft
    this.#raft = new RaftDriver({
      self: { nodeId: identity.nodeId, diskId: identity.diskId },
      settings: settings.raft,
      clock: ports.clock,
      appliedAtOnceMax: settings.appliedAtOnceMax ?? Number.POSITIVE_INFINITY,
      restored: raft,
      initialMembership,
      machine: {
        apply: entry => this.#apply(entry),
        afterApply: () => this.#afterApply(),
        restore: snapshot => this.#restore(snapshot),
        checksum: () => this.metadata.checksumIfQuick(),
        encode: () => encodeMetadata(this.metadata),
        encodeEmpty: () => encodeMetadata(new Metadata()),
        onRole: (role, term) => {
          observer?.onRole(role, term)
          this.conditions.noteRole(role === 'candidate')
          this.#onRole()
        },
        onMembership: () => this.ports.hooks.onMembership?.(),
        onLostEntries: () => this.#haltWithLostState(),
        onDiverged: index => this.#halt(`its metadata is not the leader’s at index ${index}`),
      },
      save: save => storage.saveRaft(save),
      send: message => {
        observer?.onRaftSend(message)
        network.send(message.to.nodeId, 'control', { type: 'raft', message })
      },
      drawElectionTicks: () => electionTicks + draw(this, electionTicks),
    })
    this.#proposals = new MetadataProposals(this, this.#raft)
    this.#reads = new LinearizableReads(this, this.#raft)
    this.#chain = new ChainDriver({
      settings: settings.chain,
      isRestored: start.isRestored === true,
      ticker: this.#ticker,
      ports,
      node: this,
      propose: (proposal, command) => {
        this.#ticker.stir()
        const onOutcome = (outcome: ProposalOutcome) => this.#chain.feed({ type: 'outcome', proposal, outcome })
        this.#proposals.forChain(this.chain as Chain, proposal, command, onOutcome)
      },
      place: (partition, reason, avoid) => placeNextSegment(this, partition, reason, avoid),
      onHalt: sentence => this.#halt(sentence),
    })
    this.partitions = new NodePartitions(this, this.#chain, {
      enter: task => this.#enter(task),
      fail: error => this.#fail(error),
    })
    this.#registration = new NodeRegistration(this, this.#proposals, start, {
      onRegistered: () => this.#onRegistered(),
      onRenamed: () => hooks.onRenamed?.(this.peer),
      onRefused: (sentence, cause) => this.#halt(sentence, cause),
      onTakeBack: () => hooks.onTakeBack?.(),
    })
    // A standalone broker never drops a topic on its disk just because the metadata lacks it. No other node can confirm
    // a deletion, and the disk may have lost the topic's metadata.
    const isKnown = (topicId: TopicId) => this.isAlone || this.metadata.topics.has(topicId)
    this.#leases = new NodeLeases(this, this.#proposals, {
      mayRenewSeldom: () => this.#ticker.isResting || !isVoter(this.#raft.membership, this.peer),
      unconfirmedMs: () => this.#raft.unconfirmedMs,
      onLease: untilMs => this.#chain.lease(untilMs, isKnown),
      onFull: nodes => this.#chain.feed({ type: 'full', nodes }),
      meter: this.load,
      conditions: this.conditions,
      onLoad: (nodeId, load) => this.#control.takeLoad(nodeId, load),
      onAwaited: topicId => this.#control.expedite(topicId),
    })
    this.#leases.applied(this.applied)
    const deps = { raft: this.#raft, proposals: this.#proposals, leases: this.#leases }
    this.#control = new ControllerLoop(this, deps, {
      isLeaving: nodeId => this.isLeaving(nodeId),
      conditions: this.conditions,
      onOrder: order => this.#obey(order),
    })
  }

  // ── state

  /** The identity that this node presents to other nodes. */
  get peer(): Peer {
    return this.#registration.peer
  }

  get metadata(): Metadata {
    return this.#applied.state
  }

  get refusedDisks(): ReadonlySet<Peer['diskId']> {
    return this.#applied.refusedDisks
  }

  get applied(): LogIndex {
    return this.#raft.applied
  }

  get raft(): RaftStatus {
    return this.#raft.status
  }

  /** The wall-clock time of the last Raft message from another member. Null if there was none since this start. */
  heardMs(nodeId: NodeId): number | null {
    return this.#peers.heardMs(nodeId)
  }

  get leader(): NodeId | null {
    return this.#raft.leader
  }

  get isLeader(): boolean {
    return this.#raft.isLeader
  }

  /**
   * The partition replication state machine. Null until this incarnation is registered with the cluster and
   * `onRegistered` has been called.
   */
  get chain(): Chain | null {
    return this.#chain.chain
  }

  /** Whether this node holds a valid lease, so that no other node can have taken over from it. */
  get isLeased(): boolean {
    const { chain } = this
    return chain !== null && this.ports.clock.monotonicMs() < chain.leaseUntilMs
  }

  /**
   * Whether this node is connected to all others. A node that is dead, stopped or long silent has lost its connection;
   * one that is only slow has not.
   */
  get hasAllPeers(): boolean {
    const connected = new Set(this.#peers.connected)
    return this.others.every(nodeId => connected.has(nodeId))
  }

  get isCutOff(): boolean {
    const leaselessMs = this.ports.clock.monotonicMs() - (this.chain?.leaseUntilMs ?? Number.NEGATIVE_INFINITY)
    return leaselessMs >= electionMsMax && (leaselessMs >= slownessMsMax || !this.hasAllPeers)
  }

  get isRegistered(): boolean {
    return this.#registration.isRegistered
  }

  /** Whether the node has stopped. It then handles no more events. */
  get isOver(): boolean {
    return this.#isOver
  }

  get isAlone(): boolean {
    return this.#raft.isAlone && this.metadata.nodes.size === 1
  }

  get others(): readonly NodeId[] {
    // `--peers` may still name an initial member that has been removed from the cluster.
    const expected = this.#start.nodeIds().filter(nodeId => !hasLeft(this.metadata, nodeId))
    const known = new Set([...expected, ...this.metadata.nodes.keys(), ...this.#peers.connected])
    known.delete(this.peer.nodeId)
    return [...known]
  }

  get connectedPeers(): readonly Peer[] {
    return this.#peers.peers
  }

  /** Whether a node can be reached, as far as this one knows. */
  isLive(nodeId: NodeId): boolean {
    return this.metadata.nodes.get(nodeId)?.isUp === true && !this.#peers.lost.has(nodeId)
  }

  /** Whether a node may be assigned new work. */
  readonly isStaying = (nodeId: NodeId): boolean => this.isLive(nodeId) && !this.isLeaving(nodeId)

  /** Whether a node has announced that it is shutting down. */
  isLeaving(nodeId: NodeId): boolean {
    if (nodeId === this.peer.nodeId) return this.#isLeaving
    return this.#peers.isLeaving(nodeId, this.metadata)
  }

  readonly freeSpaceOf = (nodeId: NodeId): FreeSpace => this.#leases.freeSpaceOf(nodeId)

  /** Whether a node has reported that it cannot write to the object store while other nodes can. */
  readonly lacksStore = (nodeId: NodeId): boolean => this.#leases.lacksStore(nodeId)

  readonly isSick = this.conditions.leadsLast

  noteStoreReach(reachesStore: boolean): void {
    this.#leases.reachesStore = reachesStore
  }

  /** Tells the controller that a client waits for a leader of this topic, so that it recovers the topic first. */
  readonly expedite = (topicId: TopicId): void => this.#leases.noteAwaited(topicId)

  // ── lifecycle

  /** The node does nothing before this call. */
  start(): void {
    this.#enter(() => {
      this.#registration.start()
      const waitTicks = backupsMs / this.settings.raftTickMs
      if (this.awaitsNewGeneration) this.#raft.feed({ type: 'restored', waitTicks, nodeIds: this.others })
      this.#raft.start()
      this.#ticker.start()
    })
  }

  /**
   * Shuts down gracefully: moves partition and Raft leadership to other nodes, and then ends. Resolves when that is
   * done or has timed out. The node keeps serving until then. Writes that are still in flight afterwards are left to
   * the disk layer.
   */
  stop(timeoutMs = handOverMs): Promise<void> {
    this.#stopping ??= new Promise(resolve => this.leave(timeoutMs, resolve))
    return this.#stopping
  }

  /** Like `stop`, with a callback. Only the first call has an effect. */
  leave(timeoutMs: number, onEnd: () => void): void {
    if (this.#isLeaving) return
    this.#isLeaving = true
    const end = () => {
      this.end()
      onEnd()
    }
    if (this.#isOver || this.chain === null) end()
    else this.#enter(() => new ShutdownHandOver(this, handOverPortsOf(this), timeoutMs, end).start())
  }

  /** Stops at once, without notifying other nodes. */
  end(): void {
    if (this.#isOver) return
    this.#isOver = true
    this.#ticker.stop()
    this.ports.clusterClock?.close()
    this.#proposals.close()
    this.#reads.close()
    this.stored.close()
  }

  // ── network events

  /** Called when a connection to `peer` is established, even if that node is not registered yet. */
  gainPeer(peer: Peer): void {
    this.#enter(() => {
      this.#witnesses.gainPeer(peer)
      this.ports.clusterClock?.gainPeer(peer.nodeId)
      this.#peers.gain(peer)
      this.conditions.noteConnection(peer)
      this.#greet()
      if (this.leader === null) this.#proposals.askAgain(peer.nodeId)
      this.#ticker.stir()
    })
  }

  losePeer(nodeId: NodeId): void {
    this.#enter(() => {
      if (!this.isLeaving(nodeId) && !this.#peers.lost.has(nodeId)) this.conditions.noteBreak(nodeId)
      this.#peers.lose(nodeId)
      this.ports.clusterClock?.losePeer(nodeId)
      this.#raft.feed({ type: 'unreachable', nodeId })
      this.#chain.feed({ type: 'peerDown', nodeId })
      this.#leases.peerDown(nodeId)
      this.#ticker.stir()
    })
  }

  receive(from: Peer, message: PeerMessage): void {
    if (this.#isOver || this.metadata.lostDisks.has(from.diskId)) return
    try {
      this.#receive(from, message)
    } catch (error) {
      this.#fail(error)
    }
  }

  /** Sends on the control connection, so that the message does not queue behind record batches. */
  tell(to: NodeId, message: PeerMessage): void {
    this.ports.network.send(to, 'control', message)
  }

  // ── disk events

  /** Called when Raft's writes up to this number are durable. */
  raftSaved(write: number): void {
    this.#enter(() => this.#raft.saved(write))
  }

  /** Called when the replication state machine's writes up to this number are durable. */
  written(write: number): void {
    this.#enter(() => this.#chain.feed({ type: 'durable', write }))
  }

  /**
   * Called when a batch that ends at `end` is written, and perhaps synced, ahead of earlier writes. `written` is still
   * called for that batch later.
   */
  writtenEarly(segment: SegmentId, end: Offset, isSynced: boolean): void {
    this.#enter(() => this.#chain.feed({ type: 'written', segment, end, isSynced }))
  }

  identitySaved(identity: IncarnationIdentity): void {
    this.#enter(() => this.#registration.saved(identity))
  }

  /** Called when data of this segment has been read from disk, after a query for it returned `later`. */
  loaded(segment: SegmentId): void {
    this.#enter(() => this.#chain.feed({ type: 'loaded', segment }))
  }

  // ── metadata requests

  /**
   * Resolves when the command is durable in the cluster and applied on this node. A refused command resolves too, with
   * the refusal as its outcome. The request is retried under the same id across leader changes. Rejects with
   * `TIMED_OUT` (the command may still be applied), `OVERLOADED` or `CLOSED`. In a cluster with diskless topics, a
   * change that clients rely on also waits until the object store has it.
   */
  propose(command: Command, timeoutMs = proposeMs, id?: TopicId): Promise<Outcome> {
    const { clock } = this.ports
    const deadlineMs = clock.monotonicMs() + timeoutMs
    // Check this beforehand too, because the command may remove the last diskless topic.
    const wasInStore = isDurableInStore(this.metadata)
    return new Promise((resolve, reject) => {
      const onEnd: Request['onEnd'] = result => {
        if (typeof result === 'string') reject(requestError(result))
        else if (!this.stored.mustPrecede(command, result) || !(wasInStore || isDurableInStore(this.metadata)))
          resolve(result)
        else
          this.stored
            .wait(this.metadata.applied, deadlineMs - clock.monotonicMs(), result)
            .then(() => resolve(result), reject)
      }
      this.request(command, timeoutMs, onEnd, id)
    })
  }

  /** Like `propose`, with a callback. Requests from several nodes with the same `id` count as one request. */
  request(command: Command, timeoutMs: number, onEnd: Request['onEnd'], id?: TopicId): void {
    if (this.#isOver) {
      onEnd('CLOSED')
      return
    }
    this.#enter(() => {
      this.#ticker.stir()
      this.#proposals.propose(command, timeoutMs, onEnd, id)
    })
  }

  /**
   * Resolves to true once this node has applied everything that was committed before the call. Resolves to false if no
   * quorum confirms that in time.
   */
  catchUp(timeoutMs = catchUpMs * this.conditions.slowdown): Promise<boolean> {
    return new Promise(resolve => this.whenCurrent(timeoutMs, resolve))
  }

  /** Like `catchUp`, with a callback. */
  whenCurrent(timeoutMs: number, onEnd: (isCurrent: boolean) => void): void {
    if (this.#isOver) {
      onEnd(false)
      return
    }
    this.#enter(() => {
      this.#ticker.stir()
      this.#reads.ask(timeoutMs, onEnd)
    })
  }

  /**
   * Saves the applied state as a snapshot, so that the Raft log can be trimmed. A large state is encoded over several
   * event loop iterations. Returns the snapshot's index.
   */
  async saveSnapshot(): Promise<LogIndex> {
    const { metadata, applied } = this
    if (applied > this.#raft.snapshotIndex && !this.#isOver) {
      const data = await runSteps(this.ports.clock, encodeMetadataInSteps(metadata))
      // Discard the encoded state if a snapshot from the leader has meanwhile replaced that state, perhaps with one of
      // another history.
      if (metadata === this.metadata) this.#enter(() => this.#raft.keepSnapshot(applied, data))
    }
    return this.#raft.snapshotIndex as LogIndex
  }

  /** Transfers the Raft leadership to another member, if this node is the leader. */
  transferLead(to: NodeId): void {
    this.#enter(() => this.#raft.feed({ type: 'transfer', to }))
  }

  /** The metadata's whole log, committed or not. */
  get log(): RaftDriver['log'] {
    return this.#raft.log
  }

  /**
   * For disaster recovery, when the majority is permanently lost: this node commits its whole Raft log and `command`,
   * and continues with these members.
   */
  takeOver(command: Buffer, membership: Membership): void {
    this.#enter(() => this.#raft.feed({ type: 'takeOver', command, membership }))
  }

  tookBack(): void {
    this.#enter(() => this.#registration.tookBack())
  }

  generationBegun(): void {
    this.awaitsNewGeneration = false
  }

  // ── event handling

  /** Runs the handling of one event. Any exception stops the node, because its state can no longer be trusted. */
  #enter(task: () => void): void {
    if (this.#isOver) return
    try {
      task()
    } catch (error) {
      this.#fail(error)
    }
  }

  #fail(error: unknown): void {
    this.end()
    this.ports.hooks.onHalt(error instanceof Error ? error.message : String(error), error)
  }

  #halt(sentence: string, cause?: RefusedDiskError): void {
    this.end()
    this.ports.hooks.onHalt(sentence, cause)
  }

  #haltWithLostState(): void {
    const sentence = lostStateText(this.peer.nodeId)
    this.#halt(sentence, new RefusedDiskError(sentence, true))
  }

  #receive(from: Peer, message: PeerMessage): void {
    const { incarnation } = this.peer
    switch (message.type) {
      case 'raft':
        this.#peers.heard(from.nodeId, this.ports.clock.nowMs())
        this.conditions.noteRaftMessage(from, message.message, this.#raft.membership)
        this.#raft.receive(message.message)
        if (message.message.type === 'heartbeat' && this.#ticker.isResting) this.#leases.heartbeat()
        break
      case 'chain':
        this.#chain.feed({ type: 'message', from, message: message.message })
        break
      case 'acks':
        for (const ack of singleAcks(message)) this.#receive(from, ack)
        break
      case 'propose':
        this.#proposals.take(message)
        break
      case 'proposed':
        if (!message.outcome.ok) this.#registration.heardOf(message.recordedIncarnation)
        this.#proposals.answered(message)
        break
      case 'renew':
        this.#leases.takeRenewal(from, message)
        break
      case 'granted':
        if (message.incarnation === incarnation) this.#leases.granted(message)
        break
      case 'order':
        if (message.incarnation === incarnation) this.#obey(message.event)
        break
      case 'askCommit':
        this.#reads.answer(from.nodeId, message.token)
        break
      case 'commit':
        this.#reads.answered(message.token, message.index)
        break
      case 'leaving':
        this.#peers.leaves(from.nodeId, message.incarnation)
        break
      case 'synced':
        // A node restored from a backup is expected to lack later writes, and the cluster begins a new generation for
        // it.
        if (!this.#witnesses.take(from, message) && this.#start.isRestored !== true) this.#haltWithLostState()
        break
      case 'askStored':
      case 'stored':
        this.stored.receive(from.nodeId, message)
        break
      case 'askTime':
      case 'time':
        this.ports.clusterClock?.receive(from.nodeId, message)
        break
      default:
        unreachable(message)
    }
  }

  #obey(order: ChainOrder): void {
    const feasible = order.type === 'placement' ? withinReach(this, this.#peers.lost, order) : order
    if (feasible !== null) this.#chain.feed(feasible)
  }

  // ── time

  #tick(nowMs: number, raftTicks: number, lateMs: number): void {
    this.conditions.tick(nowMs, lateMs, this.chain)
    for (let i = 0; i < raftTicks && this.#raft.needsTicks; i++) this.#raft.tick(this.conditions.slowdown)
    this.#raft.applyMore()
    this.#leases.tick(nowMs)
    if (!this.awaitsNewGeneration) this.#control.tick(nowMs)
    this.#registration.tick(nowMs)
    if (this.isRegistered) this.#witnesses.tick(nowMs, this.#raft.membership)
    this.#chain.feed({ type: 'tick', nowMs, wallMs: this.ports.clock.nowMs() })
    this.#proposals.tick(nowMs)
    this.#reads.tick(nowMs)
  }

  get #pace(): Pace {
    const parts = { raft: this.#raft, chain: this.#chain, leases: this.#leases, peers: this.#peers }
    return this.#proposals.isEmpty && this.#reads.isEmpty ? paceOf(this, parts) : 'busy'
  }

  // ── applying metadata

  #apply(entry: RaftEntry): void {
    const before = this.metadata.applied
    const applied = this.#applied.apply(entry)
    if (this.metadata.applied > before) this.stored.copier?.onCommand(entry.data)
    if (applied !== null) this.#proposals.applied(applied.requestId, applied.outcome)
  }

  #restore(snapshot: Snapshot): void {
    invariant(snapshot.index > 0 || this.chain === null, 'other nodes have not gone back to backups beside this one')
    const deleted = this.#applied.restore(snapshot)
    this.stored.restored()
    this.#proposals.restored()
    for (const partition of deleted) this.#chain.feed({ type: 'metadata', partition, record: null })
    this.#applied.announce(null)
  }

  #afterApply(): void {
    const touched = this.metadata.takeTouched()
    this.partitions.follow(touched)
    this.#leases.applied(this.applied)
    this.#registration.checkPeers()
    this.#leases.checkPeers()
    this.#greet()
    this.#control.repairMembership()
    this.#ticker.stir()
    this.#applied.announce(touched)
    this.#reads.applied()
    this.ports.hooks.onApplied?.()
    if (this.#applied.takeSnapshotDue(this.applied, this.settings.snapshotEntries)) this.#raft.saveSnapshot()
  }

  #onRole(): void {
    const { isLeader, leader } = this
    if (isLeader !== this.#wasLeader) {
      this.#wasLeader = isLeader
      if (isLeader) {
        this.#leases.lead(this.#raft.last)
        // Report the disconnected nodes as down now. Otherwise the previous leader, and any node that died with it,
        // would get a full lease duration before failover.
        for (const nodeId of this.#peers.lost) this.#leases.peerDown(nodeId)
        this.#control.lead()
      } else {
        this.#proposals.retire()
        this.#leases.retire()
      }
    }
    if (leader !== this.#knownLeader) {
      this.#knownLeader = leader
      if (leader !== null) this.#proposals.askAgain()
      this.#leases.leaderChanged()
      this.stored.leaderChanged()
      this.ports.hooks.onLeader?.(leader)
    }
  }

  // ── registration and peers

  #onRegistered(): void {
    const nowMs = this.ports.clock.monotonicMs()
    const start = { mayHaveLost: !this.#start.wasClean, isStandalone: this.others.length === 0 }
    this.#chain.begin(this.peer, this.ports.storage.restored(), start)
    this.#chain.feed({ type: 'tick', nowMs, wallMs: this.ports.clock.nowMs() })
    this.#leases.checkPeers()
    this.#leases.tick(nowMs)
    this.#greet()
    // Include topics that are being deleted, because their replicas must be dropped.
    const topics = [...this.metadata.topics.values()]
    this.partitions.follow(
      topics.flatMap(({ id, partitions }) => partitions.map((_, index) => ({ topicId: id, index }))),
    )
    this.ports.hooks.onRegistered?.()
  }

  #greet(): void {
    if (this.chain === null) return
    this.#peers.greet(this, peer => this.#chain.feed({ type: 'peerUp', peer }))
  }
}
