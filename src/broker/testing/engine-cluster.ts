/**
 * Several nodes in one process, each the real engine on a disk in memory with a broker and a client of its own. What they say to each
 * other goes through the bytes of the wire, and arrives in order.
 */
import assert from 'node:assert/strict'
import type { AssembledBroker } from '../../assembly/broker.ts'
import { BrokerNode, type NodeOptions, openEngine, type PeerConnections } from '../../assembly/node.ts'
import { TidelogError } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import { Prng } from '../../base/prng.ts'
import { flattenRope, type Rope, ropeOf, sliceRope } from '../../base/rope.ts'
import type { Peer } from '../../chain/messages.ts'
import { loadIdentity, type NodeIdentity, newIdentity, saveIdentity } from '../../cluster/identity.ts'
import { machineEntry } from '../../cluster/metadata.ts'
import type { NodeRole } from '../../cluster/state/record-schemas.ts'
import { brokerConfigs, topicSettings } from '../../config/configs.ts'
import type { ErasureSettings } from '../../config/erasure-settings.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import type { Engine } from '../../engine/engine.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { decodePeerMessage, encodePeerMessage } from '../../node/peer-codec.ts'
import type { PeerMessage } from '../../node/peer-messages.ts'
import { nodeSettings } from '../../node/settings.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import { peerVersions } from '../../wire/kinds.ts'
import { readPeerFrame } from '../../wire/peer.ts'
import { machineClock, testLogSettings } from './engine-broker.ts'
import { inlineCompute, inlineTableWork } from './inline-compute.ts'
import { clientOf, type TestClient } from './test-broker.ts'

const version = peerVersions[1]

export interface EngineClusterOptions {
  /** One for all of them. */
  readonly store?: ObjectStore
  /** Broker configs, as `--set name=value`. */
  readonly set?: Readonly<Record<string, string>>
  /** Of nodes 1, 2, … */
  readonly racks?: readonly string[]
  readonly roles?: readonly NodeRole[]
  /** The host that a node advertises. */
  readonly hostOf?: (nodeId: number) => string
  /** `--machine`, for nodes that advertise a host. */
  readonly machines?: readonly string[]
  /** Called before each registration of a node. */
  readonly onStart?: (engine: Engine) => void
  readonly retentionCheckMs?: number
  readonly erasure?: ErasureSettings
  /** In place of the machine's. */
  readonly clockOf?: (nodeId: number) => Clock
  /** Makes the first disk of each node. */
  readonly diskOf?: (clock: Clock) => MemoryDisk
  readonly onEvent?: (nodeId: number, event: BrokerEvent) => void
  /** Takes the unexpected errors that a broker only logs. By default they fail the test. */
  readonly onFault?: (error: unknown) => void
}

interface Member extends TestClient {
  readonly node: BrokerNode
  readonly disk: MemoryDisk
  readonly engine: Engine
  readonly broker: AssembledBroker
}

export class EngineCluster implements AsyncDisposable {
  /** Nodes that nobody hears, and that hear nobody. */
  readonly silent = new Set<number>()
  /** Whoever calls a silent node waits as long as he wants to, as where packets are lost; else he learns at once that nobody is there. */
  losesCalls = false
  /** Brokers cannot call each other; Raft and replication go on. */
  refusesCalls = false
  /** Messages that never arrive. */
  drops: (to: NodeId, message: PeerMessage, from: NodeId) => boolean = () => false
  readonly #members = new Map<NodeId, Member>()
  readonly #stopped = new Map<NodeId, MemoryDisk>()
  readonly #options: EngineClusterOptions
  readonly #begun = new WeakSet<Engine>()
  #starts = 0

  private constructor(options: EngineClusterOptions) {
    this.#options = options
  }

  static async start(count: number, options: EngineClusterOptions = {}): Promise<EngineCluster> {
    const cluster = new EngineCluster(options)
    const random = new Prng(count)
    const { clusterId } = newIdentity(random, 1 as NodeId)
    for (let id = 1; id <= count; id++) {
      const identity = { ...newIdentity(random, id as NodeId), clusterId, isGuest: id > 1 }
      await cluster.#open(identity, count, options.diskOf?.(options.clockOf?.(id) ?? machineClock))
    }
    const engines = [...cluster.#members.values()].map(({ engine }) => engine)
    const registered = [...cluster.#members.values()].map(member => cluster.#register(member))
    await Promise.all(registered)
    await cluster.until('all nodes are known everywhere', () => engines.every(one => one.nodes().length === count))
    // As a real start does. Until then the first node is the only voter, and the cluster does not survive its loss.
    await Promise.all(engines.map(engine => engine.whenAllVote()))
    // Before its first lease a node counts as cut off, and refuses requests that it would otherwise hold.
    await cluster.until('all nodes have leases', () => engines.every(one => one.isLeased))
    return cluster
  }

  node(id: number): Member {
    const member = this.#members.get(id as NodeId)
    assert.ok(member !== undefined, `node ${id} runs`)
    return member
  }

  get running(): readonly NodeId[] {
    return [...this.#members.keys()].sort((a, b) => a - b)
  }

  /** A graceful stop. Resolves to the disk that the node will start with. */
  async stop(id: number): Promise<MemoryDisk> {
    const { node, engine, disk } = this.node(id)
    await node.handOver()
    await node.close()
    this.#members.delete(engine.nodeId)
    for (const other of this.#members.values()) other.engine.node.losePeer(engine.nodeId)
    const next = disk.kill()
    this.#stopped.set(engine.nodeId, next)
    return next
  }

  /** Starts a node that was stopped, with an empty disk; resolves when the cluster knows it. */
  async replaceDisk(id: number): Promise<void> {
    assert.ok(this.#stopped.has(id as NodeId), `node ${id} was stopped`)
    const { engine } = this.node(this.running[0] as number)
    const disk = new MemoryDisk()
    const identity = newIdentity(new Prng(10_000 + this.#starts), id as NodeId)
    await saveIdentity(disk, { ...identity, clusterId: engine.identity.clusterId, isGuest: true })
    this.#stopped.set(id as NodeId, disk)
    await this.restart(id)
  }

  /** Starts a node that was stopped; resolves when the cluster knows it again. */
  async restart(id: number): Promise<void> {
    const disk = this.#stopped.get(id as NodeId)
    assert.ok(disk !== undefined, `node ${id} was stopped`)
    await this.#open((await loadIdentity(disk)) as NodeIdentity, this.#members.size + this.#stopped.size, disk)
    this.#stopped.delete(id as NodeId)
    await this.#register(this.node(id))
  }

  /** The nodes do their work in real time. */
  async until(what: string, isTrue: () => boolean, limitMs = 60_000): Promise<void> {
    const untilMs = performance.now() + limitMs
    while (!isTrue()) {
      assert.ok(performance.now() < untilMs, `waited in vain: ${what}`)
      await new Promise(resolve => setTimeout(resolve, 5))
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.losesCalls = false
    const members = [...this.#members.values()]
    await Promise.all(members.map(({ broker }) => broker.close()))
    for (const { engine } of members) await engine.close()
  }

  /** Clients are sent only to nodes that they can reach. */
  #addressesOf({ nodeId }: Engine) {
    const { racks, hostOf, machines = [] } = this.#options
    const host = hostOf?.(nodeId) ?? (racks === undefined ? null : `node-${nodeId}`)
    return host === null
      ? []
      : [{ name: 'kafka', host, port: 9092 }, ...machines.slice(nodeId - 1, nodeId).map(machineEntry)]
  }

  async #open(identity: NodeIdentity, count: number, disk = new MemoryDisk()): Promise<void> {
    const { store = null, set = {}, retentionCheckMs = 60_000 } = this.#options
    const configs = { ...brokerConfigs(set), hasStore: store !== null }
    // Another start must not draw the request ids of the one before.
    const random = new Prng(100 + ++this.#starts)
    const io = {
      disk,
      clock: this.#options.clockOf?.(identity.nodeId) ?? machineClock,
      random,
      compute: { ...inlineCompute, tableWork: inlineTableWork() },
      store,
    }
    const fail = (error: unknown) => {
      throw error instanceof Error ? error : new InvariantViolation(String(error))
    }
    const peers: PeerConnections = {
      send: (to, _channel, message) => this.#send(identity.nodeId as NodeId, to, message),
      open: (_self, node) => this.#connect(node.peer.nodeId),
      whenRefused: new Promise<never>(() => {}),
      call: async (to: NodeId, frame: Rope, timeoutMs: number) => {
        const isCut = () => this.silent.has(to) || this.silent.has(identity.nodeId)
        const isLost = isCut() || this.refusesCalls || !this.#members.has(to)
        const untilMs = machineClock.monotonicMs() + timeoutMs
        while (this.losesCalls && isCut() && machineClock.monotonicMs() < untilMs) await sleep(machineClock, 5)
        if (isLost) throw new TidelogError('OVERLOADED', `there is no connection to node ${to}`)
        return (await this.node(to).broker.handlePeer(frame)) ?? ropeOf()
      },
    }
    const options: NodeOptions = {
      io,
      configs,
      settings: {
        log: testLogSettings,
        retentionCheckMs,
        erasure: this.#options.erasure,
        tiering: configs.settings.tiering,
        compaction: configs.settings.compaction,
        absenceMs: configs.settings.absenceMs,
        scrub: configs.settings.scrub,
        producerIdExpirationMs: configs.settings.producerIdExpirationMs,
        topicSettings: overrides => topicSettings(configs, overrides),
      },
      hooks: { report: () => {}, onEvent: event => this.#options.onEvent?.(identity.nodeId, event) },
      onFatal: fail,
      broker: { onFault: this.#options.onFault ?? fail },
      cluster: {
        identity,
        peers,
        nodeIds: () => Array.from({ length: count }, (_, i) => (i + 1) as NodeId),
        rack: this.#options.racks?.[identity.nodeId - 1] ?? '',
        role: this.#options.roles?.[identity.nodeId - 1] ?? 'both',
        settings: nodeSettings,
      },
    }
    const node = new BrokerNode(await openEngine(options), options)
    const { engine, broker } = node
    this.#members.set(engine.nodeId, { node, engine, broker, disk, ...clientOf(broker) })
  }

  /** Connects a node with all others that have started. */
  #connect(id: NodeId): void {
    const { engine } = this.node(id)
    if (!this.#begun.has(engine)) return
    for (const { engine: other } of this.#members.values()) {
      if (other === engine || !this.#begun.has(other)) continue
      other.node.gainPeer(engine.node.peer)
      engine.node.gainPeer(other.node.peer)
    }
  }

  /** Resolves when the cluster has registered the node. */
  #register({ node, engine }: Member): Promise<void> {
    this.#options.onStart?.(engine)
    const registered = node.register(this.#addressesOf(engine))
    this.#begun.add(engine)
    this.#connect(engine.nodeId)
    return registered
  }

  #send(from: NodeId, to: NodeId, message: PeerMessage): void {
    if (this.drops(to, message, from)) return
    const frame = flattenRope(encodePeerMessage(message, version))
    const sender: Peer | undefined = this.#members.get(from)?.engine.node.peer
    setImmediate(() => {
      if (sender === undefined || this.silent.has(from) || this.silent.has(to)) return
      const bytes = sliceRope(ropeOf(frame), frameLengthBytes, frame.length)
      this.#members.get(to)?.engine.node.receive(sender, decodePeerMessage(readPeerFrame(bytes), version))
    })
  }
}
