/**
 * A simulated machine that runs a whole node: the production broker, engine, replicas and journal, on a simulated disk.
 * Each incarnation of the node lasts from a start until the process ends. The next incarnation inherits only what the
 * disk kept.
 */

import type { AssembledBroker } from '../../src/assembly/broker.ts'
import { BrokerNode, type NodeOptions, openEngine } from '../../src/assembly/node.ts'
import { TidelogError } from '../../src/base/errors.ts'
import type { DiskId, NodeId } from '../../src/base/ids.ts'
import type { Prng } from '../../src/base/prng.ts'
import type { ConnectionContext } from '../../src/broker/request/context.ts'
import { loadIdentity, type NodeIdentity, ofOlderState, saveIdentity } from '../../src/cluster/identity.ts'
import type { NodeRole } from '../../src/cluster/state/record-schemas.ts'
import type { ScrubSettings } from '../../src/config/compaction-settings.ts'
import type { BrokerConfigs } from '../../src/config/configs.ts'
import type { BrokerEvent } from '../../src/engine/api/events.ts'
import type { Engine } from '../../src/engine/engine.ts'
import { MemoryDisk, type MemoryDiskOptions } from '../../src/io/testing/disk.ts'
import { FileSystem } from '../../src/io/testing/file-system.ts'
import type { SimulatedBucket } from '../../src/io/testing/object-store.ts'
import { topicsFolder } from '../../src/log/disk/paths.ts'
import type { InProcessEndpoint, InProcessNetwork } from '../../src/node/in-process-network.ts'
import { loadPeersFile, PeerAddressTracker } from '../../src/node/joining/known-nodes.ts'
import type { NodeSettings } from '../../src/node/ports.ts'
import { ownDirectory, takeOver } from '../../src/restore/from-store/restoring.ts'
import { type Discard, type EntryDeps, enterStateless, identityOf } from '../../src/restore/stateless/entry.ts'
import { ObsoleteDirectoryWatch } from '../../src/restore/stateless/watch.ts'
import { settingsOf, simulatedCompute } from '../single/node.ts'
import type { NodeTuning } from '../single/tuning.ts'
import { formatError } from '../single/world.ts'
import type { Scheduler } from '../testing/scheduler.ts'
import { mountPoint, type SimulatedVolume } from '../testing/volume.ts'

const restartMs = 1000

export interface MachineDeps {
  readonly nodeId: NodeId
  readonly scheduler: Scheduler
  readonly prng: Prng
  /** The baseline factor on disk latencies. At 1, a sync takes one or two milliseconds. */
  readonly slowness: number
  readonly network: InProcessNetwork
  readonly isStateless: boolean
  readonly rewritesSoon: boolean
  readonly bucket: Pick<SimulatedBucket, 'connect'> | null
  readonly tuning: NodeTuning
  readonly scrub: ScrubSettings | null
  readonly settings: NodeSettings
  readonly configs: BrokerConfigs
  /** Called at each start, including an automatic restart. */
  readonly onStart?: () => void
  /** Called when the process has ended. */
  readonly onEnd?: (incarnation: NodeIncarnation) => void
  readonly onEvent: (event: BrokerEvent) => void
  /** Reports an anomaly. */
  readonly onBroken: (kind: string, text: string) => void
}

/** One incarnation of a node: a single run of its process. */
export interface NodeIncarnation {
  /** Numbers the incarnations on this machine, from 1. */
  readonly number: number
  readonly disk: MemoryDisk
  /**
   * The connection that all clients of this incarnation share. The broker keeps per-connection state, so each
   * incarnation has its own.
   */
  readonly connection: ConnectionContext
  isOver: boolean
  /** `engine` and `broker` are null until the node has opened its data directory. */
  engine: Engine | null
  broker: AssembledBroker | null
  /** Null for a standalone node. */
  known: PeerAddressTracker | null
  /** Whether the node is registered with the cluster and serves clients. */
  isServing: boolean
}

const firstAddressOf = (nodeId: NodeId) => ({ host: `node-${nodeId}`, port: 9093 })

export class Machine {
  readonly nodeId: NodeId
  /** An extra factor on all disk latencies, for simulating a slow disk. */
  slowness = 1
  /** By how much its wall clock is ahead. */
  skewMs = 0
  /** Its `--rack`, from the next start on. */
  rack = ''
  /** The host name advertised to clients. If null, the node advertises its own name. */
  advertisedHost: string | null = null
  /** The volume mounted at its `--journal-store`. If this is null at a start, the node starts without that flag. */
  volume: SimulatedVolume | null = null
  /** Its `--accept-data-loss`, from the next start on. */
  acceptsDataLoss = false
  /** As with `--take-over`. */
  takesOver = false
  /** Its `--roles`, from the next start on. */
  role: NodeRole = 'both'
  /** Its inter-node address, from the next start on. */
  address: { readonly host: string; readonly port: number }
  /** Whether the node starts with `--join` instead of `--peers`. */
  hasJoined = false
  /** Whether the node starts standalone, without `--peers`. */
  isAlone = false
  /** If true, a stateless node without a data directory restarts the cluster, even if the other nodes are running. */
  guessesWrong = false
  /** The paths of files that the simulator has corrupted and that are not yet repaired. */
  readonly corrupted = new Set<string>()
  /** What its nodes have logged about a missing majority, a recovery or a restore. */
  readonly warnings: string[] = []
  /** The errors that the node has logged about the object store. */
  readonly storeProblems: string[] = []
  /** Whether the cluster has given up this machine's disk. A refused start is then expected. */
  mayBeRefused = false
  /** Why a start failed while `mayBeRefused`. */
  refusal: string | null = null
  /** Whether corruption is expected here. If not, a report of corruption is an anomaly. */
  mayReportDamage = false
  /** Null while the machine has no formatted disk. */
  diskId: DiskId | null = null
  formattedAtMs = Number.NEGATIVE_INFINITY
  readonly #deps: MachineDeps
  #files = new FileSystem()
  #incarnation: NodeIncarnation | null = null
  /** Of the current `#incarnation`, once its engine is open. */
  #node: BrokerNode | null = null
  #incarnations = 0
  /** The operations that wait for a hung disk. Null while the disk works. */
  #hungOperations: (() => void)[] | null = null

  constructor(deps: MachineDeps) {
    this.nodeId = deps.nodeId
    this.address = firstAddressOf(deps.nodeId)
    this.#deps = deps
  }

  get incarnation(): NodeIncarnation | null {
    return this.#incarnation
  }

  get files(): FileSystem {
    return this.#files
  }

  /** Installs an empty disk with the identity that a first start would write. The node must be down. */
  async format(identity: NodeIdentity): Promise<void> {
    await saveIdentity(this.#newDisk(), identity)
    this.diskId = identity.diskId
    this.formattedAtMs = this.#deps.scheduler.nowMs
  }

  /** Installs the disk with which a joining node got this machine's node id. The node must be down. */
  adopt(files: FileSystem, { diskId }: NodeIdentity): void {
    this.#files = files
    this.corrupted.clear()
    this.diskId = diskId
    this.formattedAtMs = this.#deps.scheduler.nowMs
    this.hasJoined = true
  }

  /** Reinstalls a disk that the machine had earlier. The node must be down. */
  async mount(files: FileSystem): Promise<void> {
    this.#files = files
    const identity = await loadIdentity(new MemoryDisk({ files, prng: this.#deps.prng.fork() }))
    this.diskId = identity?.diskId ?? null
    this.formattedAtMs = this.#deps.scheduler.nowMs
  }

  /** Restores a backup onto an empty disk, as `tidelog restore` does. The node must be down. */
  async restore(backup: ReadonlyMap<string, Buffer>): Promise<void> {
    const disk = this.#newDisk()
    for (const [path, bytes] of backup) {
      const folders = path.split('/').slice(0, -1)
      this.#files.makeFolder(folders.join('/'))
      for (const depth of folders.keys()) await disk.syncDirectory(folders.slice(0, depth).join('/') || '.')
      this.#files.poke(path, bytes)
    }
    await saveIdentity(disk, { ...((await loadIdentity(disk)) as NodeIdentity), ...ofOlderState })
  }

  /** Replaces the disk with an empty, unformatted one. The node must be down. */
  loseDisk(): void {
    this.#newDisk()
    this.diskId = null
  }

  #newDisk(): MemoryDisk {
    this.#deps.scheduler.note('gets an empty disk', `node ${this.nodeId}`, 0, 0)
    this.#files = new FileSystem()
    this.corrupted.clear()
    return new MemoryDisk({ files: this.#files, prng: this.#deps.prng.fork() })
  }

  /** Starts the node. `discard` is set when a stateless node restarts within the same process. */
  start(discard: Discard | null = null): void {
    if (this.#incarnation !== null) return
    const { scheduler, onBroken, onStart } = this.#deps
    onStart?.()
    const incarnation: NodeIncarnation = {
      number: ++this.#incarnations,
      disk: new MemoryDisk(this.#diskOptions(() => !incarnation.isOver)),
      connection: {
        principal: 'User:simulated',
        clientHost: '/127.0.0.1',
        listener: 'kafka',
        advertised: { host: 'simulated', port: 9092 },
        signal: new AbortController().signal,
      },
      isOver: false,
      engine: null,
      broker: null,
      known: null,
      isServing: false,
    }
    this.#incarnation = incarnation
    scheduler.note('starts', `node ${this.nodeId}`, 0, 0)
    this.#open(incarnation, discard).catch(error => {
      if (incarnation.isOver) return
      if (error?.cause?.code === 'STORE_DENIED') {
        // A stateless node exits when the store denies it access. Its supervisor starts it again.
        this.kill()
        scheduler.after(restartMs, () => this.#incarnations === incarnation.number && this.start())
      } else if (this.mayBeRefused) this.refusal = String(error)
      else onBroken('no start', `node ${this.nodeId}: ${formatError(error)}`)
    })
  }

  /** Makes the disk complete no operation, until the returned function is called. */
  hangDisk(): () => void {
    const operations: (() => void)[] = []
    this.#hungOperations = operations
    this.#deps.scheduler.note('has a hung disk', `node ${this.nodeId}`, 0, 0)
    return () => {
      this.#hungOperations = null
      for (const operation of operations) this.#deps.scheduler.after(0, operation)
    }
  }

  /** Simulates SIGKILL: completed writes survive. */
  kill(): void {
    this.#end('killed', incarnation => void incarnation.disk.kill())
  }

  /** Simulates a power loss: unsynced writes may be lost. */
  losePower(): void {
    this.#end('loses power', incarnation => void incarnation.disk.losePower())
  }

  /** Simulates SIGTERM: the node hands over its work, and exits once everything is stored. */
  async stop(): Promise<void> {
    const incarnation = this.#incarnation
    const node = this.#node
    if (incarnation?.isServing !== true || node === null) return
    incarnation.isServing = false
    this.#deps.scheduler.note('is told to stop', `node ${this.nodeId}`, 0, 0)
    try {
      await node.handOver()
      await node.close()
    } catch (error) {
      if (!incarnation.isOver) this.#deps.onBroken('no clean stop', `node ${this.nodeId}: ${formatError(error)}`)
    }
    if (!incarnation.isOver) this.#end('stops', ended => void ended.disk.kill())
  }

  async #open(incarnation: NodeIncarnation, discard: Discard | null): Promise<void> {
    const { nodeId, scheduler, prng, network, bucket, tuning, scrub, settings, configs, onBroken } = this.#deps
    const isAlive = () => !incarnation.isOver
    const clock = { ...scheduler.clock(isAlive), nowMs: () => scheduler.wallMs + this.skewMs }
    const chance = prng.fork()
    const random = { bytes: (length: number) => chance.bytes(length) }
    const store = bucket === null ? {} : { store: bucket.connect(isAlive, nodeId), storeUrl: 'simulated' }
    const volume = this.volume && mountPoint(() => this.volume, isAlive)
    const io = { disk: incarnation.disk, volume, clock, random, compute: simulatedCompute(clock, random), ...store }
    const fail = (error: unknown) => {
      if (incarnation.isOver) return
      const isRemoved = this.mayBeRefused && error instanceof TidelogError && error.code === 'CONFIG'
      if (isRemoved) this.#end('was removed', ended => void ended.disk.kill())
      else onBroken('node failed', `node ${nodeId}: ${formatError(error)}`)
    }
    const note = (event: object) => scheduler.note('report', `node ${nodeId} ${JSON.stringify(event)}`, 0, 0)
    const onEvent = (event: BrokerEvent) => {
      note(event)
      // Only a report that names a file means corruption in that file. Other reports may come from a restored node that
      // lacks a replica.
      const isOfFile = event.event === 'replica corrupt' && event.why.includes(`${topicsFolder}/`)
      if (isOfFile && !this.mayReportDamage) onBroken('false corruption', `node ${nodeId}: ${event.why}`)
      this.#deps.onEvent(event)
    }
    const hooks: NodeOptions['hooks'] = {
      report: event => {
        note(event)
        if (event.event === 'damage' && !this.mayReportDamage) {
          onBroken('false corruption', `node ${nodeId}: ${event.what}`)
        }
      },
      onEvent,
      onTiering: event => {
        note(event)
        if (event.event === 'archive problem') this.storeProblems.push(event.what)
      },
      onRecovery: message => {
        note({ message })
        this.warnings.push(message)
      },
    }
    const bounds = this.#deps.rewritesSoon
      ? { rewriteBytesMin: tuning.offsetsRewriteBytesMin, rewriteBatchBytes: tuning.offsetsRewriteBatchBytes }
      : {}
    const sizes = { ...settingsOf(tuning, this.acceptsDataLoss), ...(scrub === null ? {} : { scrub }) }
    // A leader remembers only a few dozen adds, so that it must often search its log.
    const broker = { bounds, requestBytesMax: 4096, onFault: fail }
    const standalone = { io, configs, settings: sizes, hooks, onFatal: fail, broker }
    const assemble = (engine: Engine, options: NodeOptions) => {
      const node = new BrokerNode(engine, options)
      incarnation.engine = engine
      incarnation.broker = node.broker
      if (isAlive()) this.#node = node
      return node
    }
    const own = this.takesOver ? await ownDirectory(io.disk) : null
    if (own !== null && io.store !== undefined)
      await takeOver({ ...io, store: io.store }, own, { leaveRestored: true, leaveNewer: this.acceptsDataLoss })
    if (this.isAlone) {
      assemble(await openEngine(standalone), standalone)
      incarnation.isServing = true
      return
    }
    const endpoint: InProcessEndpoint = network.endpointOf(nodeId, clock)
    const identity =
      this.#deps.isStateless && io.store !== undefined
        ? await this.#enter({ disk: incarnation.disk, store: io.store, clock, random, discard }, endpoint)
        : ((await loadIdentity(incarnation.disk)) as NodeIdentity)
    const founders = this.hasJoined
      ? []
      : endpoint.addresses.map(({ nodeId }) => ({ nodeId, ...firstAddressOf(nodeId) }))
    const saved = this.#files.list('.').includes('peers') ? await loadPeersFile(incarnation.disk) : null
    const atStart = saved?.nodes ?? founders
    const self = { nodeId, ...this.address }
    const known = new PeerAddressTracker({
      disk: incarnation.disk,
      self,
      founders,
      atStart,
      onChange: () => {},
      onFailure: fail,
    })
    const nodeIds = () => known.all.map(node => node.nodeId).filter(other => other !== nodeId)
    const { rack, role } = this
    const cluster = { identity, peers: endpoint, nodeIds, rack, role, settings, attach: () => known }
    const options = { ...standalone, cluster }
    const engine = await openEngine(options)
    const node = assemble(engine, options)
    incarnation.known = known
    if (this.#deps.isStateless && io.store !== undefined) {
      const onDiscard = (why: Discard, sentence: string) => {
        this.#end(`starts again (${sentence})`, ended => void ended.disk.kill())
        this.start(why)
      }
      new ObsoleteDirectoryWatch({ engine, store: io.store, neighbors: endpoint, clock, onDiscard, fail })
    }
    await node.register([{ name: 'kafka', host: this.advertisedHost ?? `node-${nodeId}`, port: 9092 }])
    incarnation.isServing = true
  }

  async #enter(
    io: Pick<EntryDeps, 'disk' | 'store' | 'clock' | 'random' | 'discard'>,
    endpoint: InProcessEndpoint,
  ): Promise<NodeIdentity> {
    const { nodeId, scheduler } = this.#deps
    const note = (message: string) => scheduler.note('report', `node ${nodeId} ${message}`, 0, 0)
    const deps = {
      ...io,
      nodeId,
      named: null,
      takesOver: this.guessesWrong,
      acceptDataLoss: this.acceptsDataLoss,
      signal: new AbortController().signal,
      info: note,
      warn: note,
      onWait: note,
    }
    const entry = await enterStateless({ ...deps, neighbors: this.guessesWrong ? null : endpoint })
    const identity = await identityOf(entry, deps)
    this.diskId = identity.diskId
    return identity
  }

  #end(how: string, stop: (incarnation: NodeIncarnation) => void): void {
    const incarnation = this.#incarnation
    if (incarnation === null) return
    incarnation.isOver = true
    incarnation.isServing = false
    this.#incarnation = null
    this.#node = null
    this.#deps.network.cut(this.nodeId)
    stop(incarnation)
    this.#deps.scheduler.note(how, `node ${this.nodeId}`, 0, 0)
    this.#deps.onEnd?.(incarnation)
    for (const violation of incarnation.disk.violations) {
      this.#deps.onBroken('misuse of the disk', `node ${this.nodeId}: ${violation}`)
    }
  }

  #diskOptions(isAlive: () => boolean): MemoryDiskOptions {
    const { scheduler, prng } = this.#deps
    const latency = prng.fork()
    return {
      files: this.#files,
      prng: prng.fork(),
      schedule: ({ kind, path, position, bytes }, _stallMs, task) => {
        const isSync = kind === 'sync' || kind === 'writeSynced' || kind === 'syncDirectory'
        const draw = latency.float()
        const ms = isSync ? (latency.chance(0.02) ? 30 * draw : 0.1 + 2 * draw) : 0.01 + 0.3 * draw
        const complete = () => {
          if (!isAlive()) return
          if (this.#hungOperations !== null) return void this.#hungOperations.push(complete)
          scheduler.note(kind, `node ${this.nodeId} ${path}`, position, bytes)
          task()
        }
        scheduler.after(ms * this.#deps.slowness * this.slowness, complete)
      },
    }
  }
}
