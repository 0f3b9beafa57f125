/**
 * Runs several nodes on one machine, one for each CPU core, from one set of settings (`--shards N`). Each such shard is
 * a node of an ordinary cluster. Its node id and its ports are 100 above those of the previous shard.
 *
 * The first shard keeps its data where a standalone broker does, and the others use subfolders. So a standalone
 * broker's directory needs no change for shards, and no program mistakes a sharded directory for an empty one. With
 * several `--data-dir`, each shard has one of those instead.
 */
import { join } from 'node:path'
import type { NodeId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { type BrokerConfigs, parseBrokerConfigs } from '../../config/configs.ts'
import type { Address } from '../../platform/sockets/address.ts'
import type { WantedPort } from '../../platform/sockets/bind.ts'
import { type ClusterSettings, ownAddress } from './cluster-settings.ts'
import { shardVariable } from './environment.ts'
import type { ListenerPort, Settings } from './types.ts'

/** The most shards on one machine. There is a limit because each shard is a member of the metadata's Raft group. */
export const shardsMax = 16
const stride = 100
const portMax = 65_535

/** The description of the machine that each of its shards receives. */
export interface Machine {
  /** The node id of the first shard. */
  readonly nodeId: number
  /** The inter-node port of each shard. Only the other shards use them. */
  readonly peerPorts: readonly number[]
  /**
   * The cluster secret, known only to this machine's shards and new for each start. Without it, any process that
   * reaches the inter-node ports could read and write everything.
   */
  readonly secret: string
}

/** A shard's machine and its zero-based index on that machine. */
export interface ShardAssignment extends Machine {
  readonly index: number
}

/** Returns null if this process is not a shard. */
export function shardPlaceIn(environment: Readonly<Record<string, string | undefined>>): ShardAssignment | null {
  const text = environment[shardVariable]
  return text === undefined ? null : (JSON.parse(text) as ShardAssignment)
}

export const environmentOfShard = (place: ShardAssignment) => ({ [shardVariable]: JSON.stringify(place) })

/** Derives the settings of the shard with this index. */
export function settingsOfShard(settings: Settings, { index, ...machine }: ShardAssignment): Settings {
  const raised = (port: number) => (port === 0 ? 0 : port + index * stride)
  const raisedAddress = (address: Address | null) => address && { ...address, port: raised(address.port) }
  const raisedListener = (listener: ListenerPort | null) => listener && { ...listener, port: raised(listener.port) }
  return {
    ...settings,
    dataDir: settings.disks?.[index] ?? dataDirOf(settings.dataDir, index),
    ...(settings.journalDir !== undefined && { journalDir: dataDirOf(settings.journalDir, index) }),
    ...(settings.cluster === null ? ofOwnCluster(machine, index) : ofJoined(settings, settings.cluster, index)),
    port: raised(settings.port),
    advertise: raisedAddress(settings.advertise),
    listeners:
      settings.listeners?.map(listener => ({
        ...listener,
        port: raised(listener.port),
        advertise: raisedAddress(listener.advertise),
      })) ?? null,
    textPort: raisedListener(settings.textPort),
    httpPort: raisedListener(settings.httpPort),
    ...(settings.metricsPort && { metricsPort: raisedListener(settings.metricsPort) }),
    // Only the first shard restores the cluster. The others join it with empty directories.
    restore: index === 0 && settings.restore,
    // All shards use the certificate that was generated before they were started.
    makesCertificate: false,
    broker: brokerOfShard(settings, machine.peerPorts.length),
  }
}

type Membership = Pick<Settings, 'nodeId' | 'cluster'>

/** Returns a shard's node id and cluster settings when this machine's shards form the whole cluster. */
function ofOwnCluster(machine: Machine, index: number): Membership {
  const nodes = machine.peerPorts.map((port, at) => ({
    nodeId: nodeIdOf(machine, at),
    address: { host: 'localhost', port },
  }))
  const own = nodes[index]
  invariant(own !== undefined, 'a machine has as many ports for its shards as shards')
  const { nodeId, address: listen } = own
  return {
    nodeId: { nodeId, isRequired: true },
    cluster: { nodeId, nodes, listen, secret: Buffer.from(machine.secret), isOneMachine: true },
  }
}

/** With `--join`, each shard joins independently. The cluster assigns the ids, unless the first one is configured. */
function ofJoined({ nodeId: given }: Settings, cluster: ClusterSettings, index: number): Membership {
  const raised = (address: Address) => ({ ...address, port: address.port + index * stride })
  const nodeId = given === null ? cluster.nodeId : nodeIdOf(given, index)
  const nodes = [{ nodeId, address: raised(ownAddress(cluster)) }]
  return {
    nodeId: given && { ...given, nodeId },
    cluster: { ...cluster, nodeId, nodes, listen: raised(cluster.listen) },
  }
}

const nodeIdOf = ({ nodeId }: Pick<Machine, 'nodeId'>, index: number) => (nodeId + index * stride) as NodeId

/** Derives the first shard's node id from another shard's id and index. */
export const firstNodeIdOf = (shard?: { readonly nodeId: number; readonly index: number }) =>
  shard && shard.nodeId - shard.index * stride

export const dataDirOf = (dataDir: string, index: number) => (index === 0 ? dataDir : join(dataDir, folderOf(index)))
const folderOf = (index: number) => `shard-${index + 1}`

/**
 * Returns the number N in a folder name `shard-N`, which shows that the machine has at least N shards. Returns null for
 * any other name.
 */
export function shardsWith(name: string): number | null {
  const [, number] = /^shard-([1-9]\d?)$/.exec(name) ?? []
  return number === undefined ? null : Number(number)
}

/**
 * Config defaults for shards that share one disk. Replicas on the same disk protect against nothing, so the replication
 * factor is 1.
 */
const oneCopy = {
  'default.replication.factor': '1',
  'offsets.topic.replication.factor': '1',
  'transaction.state.log.replication.factor': '1',
  'transaction.state.log.min.isr': '1',
}

/** Derives a shard's broker configs. The memory sizes are for the whole machine, and are divided among the shards. */
function brokerOfShard({ broker, disks, cluster }: Settings, shards: number): BrokerConfigs {
  const { logCacheBytesMax, requestBudgetBytesMax, tiering, compaction } = broker.settings
  const parts = {
    'tidelog.log.cache.bytes': logCacheBytesMax,
    'tidelog.request.budget.bytes': requestBudgetBytesMax,
    'tidelog.block.cache.bytes': tiering.blockCacheBytes,
    'log.cleaner.dedupe.buffer.size': compaction.mapBytesMax,
  }
  const parsed = parseBrokerConfigs([
    ...Object.entries(disks === undefined && cluster === null ? oneCopy : {}),
    ...broker.given,
    ...Object.entries(parts).map(([name, bytes]) => [name, String(partOf(bytes, shards))] as const),
  ])
  invariant(parsed.ok, 'a part of what a setting allows is allowed')
  return parsed.value
}

/**
 * The minimum size of each cache or buffer in one shard. A standalone broker gets this size under the lowest memory
 * limit.
 */
const partBytesMin = 8 * 2 ** 20

function partOf(bytes: number, shards: number): number {
  return Math.max(Math.min(bytes, partBytesMin), Math.floor(bytes / shards))
}

/**
 * The ports that the shard must be able to bind. A default text or HTTP port is not among them: if it is in use, that
 * listener stays disabled.
 */
export function portsOfShard(settings: Settings): readonly WantedPort[] {
  const { host, port, listeners, textPort, httpPort, metricsPort, cluster } = settings
  const ports: WantedPort[] = []
  for (const listener of listeners ?? [{ host, port }])
    ports.push({ host: listener.host, port: listener.port, portOption: 'port' })
  if (cluster?.join !== undefined) ports.push({ ...cluster.listen, portOption: 'peer-port' })
  if (textPort?.isGiven) ports.push({ host, port: textPort.port, portOption: 'text-port' })
  if (httpPort?.isGiven) ports.push({ host, port: httpPort.port, portOption: 'http-port' })
  if (metricsPort) ports.push({ host, port: metricsPort.port, portOption: 'metrics-port' })
  return ports.filter(({ port }) => port !== 0)
}

/** Checks the ports of all shards for conflicts. Returns an error message, or null. */
export function portsProblem(shards: readonly Settings[]): string | null {
  const takenBy = new Map<number, string>()
  for (const [index, shard] of shards.entries()) {
    for (const { port, portOption } of portsOfShard(shard)) {
      const whose = `--${portOption} of shard ${index + 1}`
      const other = takenBy.get(port)
      if (port > portMax) return `${whose} would be ${port}, but the highest port is ${portMax}; choose a lower one`
      if (other !== undefined)
        return `${other} and ${whose} would both be port ${port}, as each shard's ports are ${stride} above the previous shard's; choose others`
      takenBy.set(port, whose)
    }
  }
  return null
}
