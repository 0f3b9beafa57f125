/** A node with its disk in memory and a clock that stands still, for tests of what it does by itself. */
import type { DiskId, NodeId, TopicId } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { defaultChainSettings } from '../../chain/settings.ts'
import { defaultControllerSettings } from '../../cluster/control/controller.ts'
import { defaultLivenessSettings } from '../../cluster/control/liveness.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { Node } from '../node.ts'
import type { PeerMessage } from '../peer-messages.ts'
import type { DiskStorage, IncarnationIdentity, NodeHooks, NodeSettings, NodeStart } from '../ports.ts'
import { DiskImage, type DiskRecord } from './disk-image.ts'

export const testSettings: NodeSettings = {
  raft: {
    electionTicks: 10,
    heartbeatTicks: 1,
    inflightMessagesMax: 64,
    inflightBytesMax: 1 << 20,
    appendBytesMax: 1 << 20,
    uncommittedBytesMax: 1 << 20,
    snapshotChunkBytes: 1 << 20,
    trailingEntries: 0,
    waitingReadsMax: 100,
  },
  chain: defaultChainSettings,
  liveness: defaultLivenessSettings,
  controller: defaultControllerSettings,
  tickMs: 10,
  raftTickMs: 50,
  controlMs: 100,
  proposeTimeoutMs: 500,
  snapshotEntries: 0,
}

export const self: IncarnationIdentity = {
  nodeId: 1 as NodeId,
  diskId: 'd1'.repeat(16) as DiskId,
  confirmed: 0,
  attempted: 0,
}
export const topicId = '0a'.repeat(16) as TopicId

export interface Sent {
  readonly to: number
  readonly message: PeerMessage
}

export class LoneNode {
  readonly clock = new ManualClock()
  readonly image: DiskImage
  readonly sent: Sent[] = []
  readonly halts: string[] = []
  readonly node: Node
  /** Syncs happen when the test says so. */
  isDiskHeld = false
  readonly #unsynced: DiskRecord[] = []

  /** `image`: what a life before this one left. */
  constructor(
    options: {
      readonly image?: DiskImage
      readonly start?: Partial<NodeStart>
      readonly hooks?: Omit<NodeHooks, 'onHalt'>
      readonly seed?: number
    } = {},
  ) {
    this.image = options.image ?? new DiskImage()
    const { identity, snapshot, hardState, entries } = this.image
    const ports = {
      clock: this.clock,
      random: new Prng(options.seed ?? 1),
      network: { send: (to: NodeId, _: unknown, message: PeerMessage) => this.sent.push({ to, message }) },
      storage: this.#storage(),
      hooks: { ...options.hooks, onHalt: (sentence: string) => this.halts.push(sentence) },
    }
    this.node = new Node(ports, {
      settings: testSettings,
      identity: identity ?? self,
      raft: { hardState: hardState ?? { term: 0 as never, votedFor: null }, snapshot, entries: [...entries] },
      initialMembership: [{ nodeId: self.nodeId, diskId: self.diskId, role: 'voter' }],
      nodeIds: () => [],
      addresses: [],
      rack: '',
      wasClean: true,
      ...options.start,
    })
  }

  /** Lets everything happen that needs no time. */
  start(): this {
    this.node.start()
    return this.settle()
  }

  settle(): this {
    while (!this.isDiskHeld && this.#unsynced.length > 0) this.#sync(this.#unsynced.shift() as DiskRecord)
    return this
  }

  run(forMs: number): this {
    for (let passedMs = 0; passedMs < forMs; passedMs += 10) {
      this.clock.advance(10)
      this.settle()
    }
    return this
  }

  #sync(record: DiskRecord): void {
    if (record.kind === 'raft') this.node.raftSaved(record.save.write)
    else if (record.kind === 'chain') this.node.written(record.write)
    else this.node.identitySaved(record.identity)
  }

  #storage(): DiskStorage {
    const write = (record: DiskRecord) => {
      this.image.apply(record)
      this.#unsynced.push(record)
    }
    return {
      saveRaft: save => write({ kind: 'raft', save }),
      write: (number, record) => write({ kind: 'chain', write: number, record }),
      saveIdentity: identity => write({ kind: 'identity', identity }),
      restored: () => this.image.restored('clean'),
      read: (segment, from, bytesMax) => this.image.read(segment, from, bytesMax),
      summary: (segment, end) => this.image.summary(segment, end),
      mayEnd: () => true,
      isFull: false,
      hasRoom: () => true,
      stuckBytesMax: Number.POSITIVE_INFINITY,
      hasFiles: () => false,
      hasFilesOf: () => false,
      producersAtBase: segment => this.image.segments.get(segment)?.producersAtBase ?? null,
      producersAtEnd: (segment, end, nowMs) => this.image.producersAtEnd(segment, end, nowMs),
    }
  }
}
