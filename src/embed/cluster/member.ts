/**
 * One broker of an embedded cluster, across all its incarnations. It keeps its disk and its ports when it is killed.
 */
import { TidelogError } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { loadIdentity, type NodeIdentity } from '../../cluster/identity.ts'
import type { Disk } from '../../io/disk.ts'
import type { InProcessNetwork } from '../../node/in-process-network.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { type Discard, identityOf } from '../../restore/stateless/entry.ts'
import type { EnterCluster } from '../../server/cluster.ts'
import { EmbeddedBroker } from '../broker.ts'
import { MemoryDisk } from '../memory-disk.ts'
import type { Member } from '../parts.ts'
import {
  type CheckedClusterOptions,
  clusterNodeSettings,
  inRack,
  type OwnPorts,
  settingsOf,
} from './cluster-options.ts'
import { KillableClockAndDisk } from './incarnation.ts'

export interface MemberDeps extends Pick<Member, 'clock' | 'testClock' | 'starts' | 'serving'> {
  readonly nodeId: NodeId
  readonly nodeIds: readonly NodeId[]
  /** The disk already holds a node identity, unless the broker is stateless. */
  readonly disk: Disk
  /** The running brokers that reach each other and have a majority. */
  readonly majority: () => readonly NodeId[]
  readonly network: InProcessNetwork
  readonly options: CheckedClusterOptions
  readonly onFatal: ((error: Error) => void) | undefined
}

interface Running {
  readonly incarnation: KillableClockAndDisk
  readonly ending: AbortController
  /** The broker's startup. It always settles once `ending` is aborted. */
  readonly opening: Promise<EmbeddedBroker>
  broker: EmbeddedBroker | null
}

export class ClusterMember {
  readonly nodeId: NodeId
  readonly #deps: MemberDeps
  #disk: Disk
  #ports: OwnPorts | null = null
  #running: Running | null = null
  /** The error of the last start, if that failed. */
  #failure: unknown = null
  /** Resolves when the previous incarnation has ended. The next one waits for it. */
  #ended: Promise<void> = Promise.resolve()

  constructor(deps: MemberDeps) {
    this.nodeId = deps.nodeId
    this.#deps = deps
    this.#disk = deps.disk
  }

  /** Whether the broker was started and not stopped since. It may still be waiting for other brokers. */
  get isRunning(): boolean {
    return this.#running !== null
  }

  /** Null while the broker is not serving. */
  get broker(): EmbeddedBroker | null {
    return this.#running?.broker ?? null
  }

  /** `host:port` for Kafka clients, whether or not the broker is running. */
  get address(): string {
    return addressText(this.kafka)
  }

  /** `address` as host and port. */
  get kafka(): Address {
    return { host: this.#deps.options.settings.host, port: this.#ports?.kafka ?? 0 }
  }

  /** An error that says why the broker is not serving. */
  get trouble(): TidelogError {
    if (this.#failure !== null) {
      return new TidelogError('CLOSED', `Broker ${this.nodeId} could not start.`, this.#failure)
    }
    const why = this.isRunning ? 'waits for other brokers' : 'is not running; call restart()'
    return new TidelogError('CLOSED', `Broker ${this.nodeId} ${why}.`)
  }

  /** Resolves when the broker serves clients, which needs a quorum. */
  async start(discard: Discard | null = null): Promise<void> {
    this.#running ??= this.#begin(discard)
    await this.#running.opening
  }

  /** Stops the broker abruptly, like a killed process. */
  kill(): Promise<void> {
    return this.#end(async (broker, incarnation) => {
      this.#deps.network.cut(this.nodeId)
      await Promise.all([incarnation.end(), broker.kill()])
    })
  }

  /** Kills the broker and replaces its disk with an empty one. */
  wipe(): Promise<void> {
    this.#disk = new MemoryDisk(this.#deps.options.memoryBytesMax)
    return this.kill()
  }

  /** Shuts the broker down gracefully, handing its partitions over to others. */
  stop(): Promise<void> {
    return this.#end(broker => broker.close())
  }

  #begin(discard: Discard | null): Running {
    const incarnation = new KillableClockAndDisk(this.#deps.clock)
    const ending = new AbortController()
    const running: Running = {
      incarnation,
      ending,
      broker: null,
      opening: this.#open(incarnation, ending.signal, discard),
    }
    this.#failure = null
    running.opening.then(
      broker => {
        running.broker = broker
      },
      error => {
        if (this.#running !== running) return
        this.#failure = error
        void this.kill()
      },
    )
    return running
  }

  async #open(
    incarnation: KillableClockAndDisk,
    signal: AbortSignal,
    discard: Discard | null,
  ): Promise<EmbeddedBroker> {
    const { nodeId, nodeIds, options, network, testClock, starts, serving, majority, onFatal } = this.#deps
    await this.#ended
    const disk = incarnation.diskOf(this.#disk)
    const settings = settingsOf(inRack(options, nodeId), nodeId, nodeIds, this.#ports)
    const enterCluster: EnterCluster = async ({ stateless, random }) => {
      const peers = network.endpointOf(nodeId, incarnation.clock)
      const entry = (await stateless?.enter(nodeId, peers)) ?? { identity: (await loadIdentity(disk)) as NodeIdentity }
      const identity = await identityOf(entry, { disk, random, nodeId })
      return { identity, peers, neighbors: peers, settings: clusterNodeSettings }
    }
    const onDiscard = (why: Discard) => {
      if (signal.aborted) return
      void this.kill()
      // Restart the broker. If that fails, the `trouble` getter reports the error.
      this.start(why).catch(() => {})
    }
    const member = {
      disk,
      clock: incarnation.clock,
      testClock,
      starts,
      serving,
      majority: () => (majority().includes(nodeId) ? majority() : []),
      signal,
      enterCluster,
      reopening: { discard, onDiscard },
    }
    const broker = await EmbeddedBroker.start({ ...options, settings }, onFatal, member)
    const [kafka, text, http] = [broker.bootstrap, broker.text, broker.http].map(portOf)
    this.#ports = { kafka: kafka ?? 0, text: text ?? null, http: http ?? null }
    return broker
  }

  #end(how: (broker: EmbeddedBroker, incarnation: KillableClockAndDisk) => Promise<void>): Promise<void> {
    const running = this.#running
    if (running === null) return this.#ended
    this.#running = null
    running.ending.abort(new TidelogError('CLOSED', `Broker ${this.nodeId} was stopped before it was ready.`))
    this.#ended = (async () => {
      const broker = await running.opening.catch(() => null)
      try {
        if (broker !== null) await how(broker, running.incarnation)
      } finally {
        this.#deps.network.cut(this.nodeId)
        await running.incarnation.end()
      }
    })()
    return this.#ended
  }
}

function portOf(address: string | null): number | null {
  return address === null ? null : Number(address.slice(address.lastIndexOf(':') + 1))
}
