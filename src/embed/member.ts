/** One broker of a cluster inside a program, over all its lives: its disk and its ports stay when it is killed. */
import { TidelogError } from '../base/errors.ts'
import type { NodeId } from '../base/ids.ts'
import { loadIdentity, type NodeIdentity } from '../cluster/identity.ts'
import { type Discard, identityOf } from '../engine/stateless/entry.ts'
import type { Disk } from '../io/disk.ts'
import type { Links } from '../node/links.ts'
import { nodeClock } from '../platform/clock.ts'
import { type Address, addressText } from '../platform/sockets/address.ts'
import type { EnterCluster } from '../server/cluster.ts'
import { EmbeddedBroker } from './broker.ts'
import {
  type CheckedClusterOptions,
  clusterNodeSettings,
  inRack,
  type OwnPorts,
  settingsOf,
} from './cluster-options.ts'
import { Life } from './life.ts'
import { MemoryDisk } from './memory-disk.ts'

export interface MemberParts {
  readonly nodeId: NodeId
  readonly nodeIds: readonly NodeId[]
  /** It has an identity already, unless the broker is stateless. */
  readonly disk: Disk
  readonly links: Links
  readonly options: CheckedClusterOptions
  readonly onFatal: ((error: Error) => void) | undefined
}

interface Running {
  readonly life: Life
  readonly ending: AbortController
  /** Comes to its end in any case, once `ending` says so. */
  readonly opening: Promise<EmbeddedBroker>
  broker: EmbeddedBroker | null
}

export class ClusterMember {
  readonly nodeId: NodeId
  readonly #parts: MemberParts
  #disk: Disk
  #ports: OwnPorts | null = null
  #running: Running | null = null
  /** Why it could not start. */
  #failure: unknown = null
  /** Ends of lives, one after the other. */
  #ended: Promise<void> = Promise.resolve()

  constructor(parts: MemberParts) {
    this.nodeId = parts.nodeId
    this.#parts = parts
    this.#disk = parts.disk
  }

  /** It was started, and not ended since; it may wait for others. */
  get isRunning(): boolean {
    return this.#running !== null
  }

  /** Null while it does not serve. */
  get broker(): EmbeddedBroker | null {
    return this.#running?.broker ?? null
  }

  /** For clients, whether it runs or not. */
  get address(): string {
    return addressText(this.kafka)
  }

  /** The same in parts. */
  get kafka(): Address {
    return { host: this.#parts.options.settings.host, port: this.#ports?.kafka ?? 0 }
  }

  /** Why it does not serve. */
  get trouble(): TidelogError {
    if (this.#failure !== null) {
      return new TidelogError('CLOSED', `Broker ${this.nodeId} could not start.`, this.#failure)
    }
    const why = this.isRunning ? 'waits for other brokers' : 'is not running; call restart()'
    return new TidelogError('CLOSED', `Broker ${this.nodeId} ${why}.`)
  }

  /** Resolves when it serves clients, which takes a quorum. */
  async start(discard: Discard | null = null): Promise<void> {
    this.#running ??= this.#begin(discard)
    await this.#running.opening
  }

  /** Ends as a process does that is killed. */
  kill(): Promise<void> {
    return this.#end(async (broker, life) => {
      this.#parts.links.cut(this.nodeId)
      await Promise.all([life.end(), broker.kill()])
    })
  }

  /** Kills it, and takes its disk away. */
  wipe(): Promise<void> {
    this.#disk = new MemoryDisk(this.#parts.options.memoryBytesMax)
    return this.kill()
  }

  /** Hands over to others, and ends in order. */
  stop(): Promise<void> {
    return this.#end(broker => broker.close())
  }

  #begin(discard: Discard | null): Running {
    const life = new Life(nodeClock)
    const ending = new AbortController()
    const running: Running = { life, ending, broker: null, opening: this.#open(life, ending.signal, discard) }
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

  async #open(life: Life, signal: AbortSignal, discard: Discard | null): Promise<EmbeddedBroker> {
    const { nodeId, nodeIds, options, links, onFatal } = this.#parts
    await this.#ended
    const disk = life.diskOf(this.#disk)
    const settings = settingsOf(inRack(options, nodeId), nodeId, nodeIds, this.#ports)
    const enterCluster: EnterCluster = async ({ stateless, random }) => {
      const peers = links.linkOf(nodeId, life.clock)
      const entry = (await stateless?.enter(nodeId, peers)) ?? { identity: (await loadIdentity(disk)) as NodeIdentity }
      const identity = await identityOf(entry, { disk, random, nodeId })
      return { identity, peers, neighbors: peers, settings: clusterNodeSettings }
    }
    const onDiscard = (why: Discard) => {
      if (signal.aborted) return
      void this.kill()
      // `trouble` has the reason of a start that fails.
      this.start(why).catch(() => {})
    }
    const member = { disk, clock: life.clock, signal, enterCluster, reopening: { discard, onDiscard } }
    const broker = await EmbeddedBroker.start({ ...options, settings }, onFatal, member)
    const [kafka, text, http] = [broker.bootstrap, broker.text, broker.http].map(portOf)
    this.#ports = { kafka: kafka ?? 0, text: text ?? null, http: http ?? null }
    return broker
  }

  #end(how: (broker: EmbeddedBroker, life: Life) => Promise<void>): Promise<void> {
    const running = this.#running
    if (running === null) return this.#ended
    this.#running = null
    running.ending.abort(new TidelogError('CLOSED', `Broker ${this.nodeId} was stopped before it was ready.`))
    this.#ended = (async () => {
      const broker = await running.opening.catch(() => null)
      try {
        if (broker !== null) await how(broker, running.life)
      } finally {
        this.#parts.links.cut(this.nodeId)
        await running.life.end()
      }
    })()
    return this.#ended
  }
}

function portOf(address: string | null): number | null {
  return address === null ? null : Number(address.slice(address.lastIndexOf(':') + 1))
}
