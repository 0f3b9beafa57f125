/**
 * A machine of several nodes, one for each core, behind one set of settings (`--shards N`). Each shard is a node of an ordinary cluster;
 * what is its own follows from the machine's settings by one rule: numbers and ports are a hundred above those of the shard before.
 *
 * The first keeps its data where a node by itself has it, the others in folders in there. So a directory needs no change to become a
 * machine's, and no program takes the directory of several for an empty one. With several `--data-dir`, each has one of those instead.
 */
import { join } from 'node:path'
import type { NodeId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { type BrokerConfigs, parseBrokerConfigs } from '../../config/configs.ts'
import type { Address } from '../../platform/sockets/address.ts'
import type { WantedPort } from '../../platform/sockets/bind.ts'
import { type ClusterSettings, ownAddress } from './cluster-settings.ts'
import { shardVariable } from './environment.ts'
import type { DoorPort, Settings } from './types.ts'

/** Each has a vote in the metadata's Raft group. */
export const shardsMax = 16
const stride = 100
const portMax = 65_535

/** The machine as each of its shards is told of it. */
export interface Machine {
  /** The number of the first shard. */
  readonly nodeId: number
  /** Where the shards reach each other, by shard; nobody else does. */
  readonly peerPorts: readonly number[]
  /** Known to this machine's shards alone, and for one run: whoever reaches those ports would read and write everything. */
  readonly secret: string
}

/** A shard is told of its machine, and which of it it is, from 0 on. */
export interface ShardPlace extends Machine {
  readonly index: number
}

/** Null for a process that is no shard. */
export function shardPlaceIn(environment: Readonly<Record<string, string | undefined>>): ShardPlace | null {
  const text = environment[shardVariable]
  return text === undefined ? null : (JSON.parse(text) as ShardPlace)
}

export const environmentOfShard = (place: ShardPlace) => ({ [shardVariable]: JSON.stringify(place) })

/** What the shard with that index is started with. */
export function settingsOfShard(settings: Settings, { index, ...machine }: ShardPlace): Settings {
  const raised = (port: number) => (port === 0 ? 0 : port + index * stride)
  const raisedAddress = (address: Address | null) => address && { ...address, port: raised(address.port) }
  const raisedDoor = (door: DoorPort | null) => door && { ...door, port: raised(door.port) }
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
    textPort: raisedDoor(settings.textPort),
    httpPort: raisedDoor(settings.httpPort),
    ...(settings.metricsPort && { metricsPort: raisedDoor(settings.metricsPort) }),
    // The cluster comes back with the first, and the others join it: their directories are empty.
    restore: index === 0 && settings.restore,
    // All show the one that was made before they were started.
    makesCertificate: false,
    broker: brokerOfShard(settings, machine.peerPorts.length),
  }
}

type Membership = Pick<Settings, 'nodeId' | 'cluster'>

/** The shards are the whole cluster. */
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

/** With `--join`, each shard joins by itself. The cluster gives the ids, unless the first one is given. */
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

/** The id of the first shard, by that of another. */
export const firstNodeIdOf = (shard?: { readonly nodeId: number; readonly index: number }) =>
  shard && shard.nodeId - shard.index * stride

export const dataDirOf = (dataDir: string, index: number) => (index === 0 ? dataDir : join(dataDir, folderOf(index)))
const folderOf = (index: number) => `shard-${index + 1}`

/** Of a name in a data directory: how many shards a machine has that has a shard with this folder; null for anything else. */
export function shardsWith(name: string): number | null {
  const [, number] = /^shard-([1-9]\d?)$/.exec(name) ?? []
  return number === undefined ? null : Number(number)
}

/** Copies on the same disk protect against nothing: one is enough unless somebody says otherwise. */
const oneCopy = {
  'default.replication.factor': '1',
  'offsets.topic.replication.factor': '1',
  'transaction.state.log.replication.factor': '1',
  'transaction.state.log.min.isr': '1',
}

/** Memory is the machine's, and each shard gets its part. */
function brokerOfShard({ broker, disks, cluster }: Settings, shards: number): BrokerConfigs {
  const { logCacheBytesMax, requestBudgetBytesMax, archive, compaction } = broker.settings
  const parts = {
    'tidelog.log.cache.bytes': logCacheBytesMax,
    'tidelog.request.budget.bytes': requestBudgetBytesMax,
    'tidelog.block.cache.bytes': archive.blockCacheBytes,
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

/** What a node by itself gets in the smallest container. */
const partBytesMin = 8 * 2 ** 20

function partOf(bytes: number, shards: number): number {
  return Math.max(Math.min(bytes, partBytesMin), Math.floor(bytes / shards))
}

/** The ports that somebody asked for; the others may be taken, and such a door stays closed. */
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

/** What is wrong with the ports of all shards together; null when nothing is. */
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
