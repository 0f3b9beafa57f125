/** Validates the options of an embedded cluster and derives each broker's settings from them. */
import { TidelogError } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { defaultControllerSettings } from '../../cluster/control/controller.ts'
import { defaultLivenessSettings } from '../../cluster/control/liveness.ts'
import { parseBrokerConfigs } from '../../config/configs.ts'
import type { NodeSettings } from '../../node/ports.ts'
import { nodeSettings } from '../../node/settings.ts'
import type { ListenerPort, Settings } from '../../server/settings/types.ts'
import {
  type BrokerStartOptions,
  type CheckedOptions,
  checkNames,
  checkOptions,
  listenerOption,
  wholeOption,
} from '../options.ts'

/** Options of `startCluster`. All are optional. */
export interface ClusterStartOptions
  extends Pick<
    BrokerStartOptions,
    | 'now'
    | 'configs'
    | 'memoryBytesMax'
    | 'callsMax'
    | 'users'
    | 'tls'
    | 'logLevel'
    | 'onFatal'
    | 'stateless'
    | 'journalStore'
    | 'console'
  > {
  /** The number of brokers, 3 by default. They are numbered from 1. */
  readonly brokers?: number
  /** Racks, assigned to the brokers round-robin: with `['a', 'b']`, brokers 1 and 3 are in rack a. */
  readonly racks?: readonly string[]
  /** Opens the text protocol's port of each broker. */
  readonly text?: boolean
  /** Opens the port of the console, health, metrics and the JSON API of each broker. */
  readonly http?: boolean
  /**
   * Puts the brokers behind one address, as a load balancer does. `true` picks a free port, and a number is the port to
   * use. Clients then see one broker.
   */
  readonly oneAddress?: boolean | number
}

const brokersDefault = 3
/** The maximum size of an embedded cluster. It is small because all brokers share one event loop. */
export const brokersMax = 9

const optionNames: ReadonlySet<string> = new Set([
  'brokers',
  'stateless',
  'journalStore',
  'now',
  'racks',
  'configs',
  'memoryBytesMax',
  'callsMax',
  'users',
  'tls',
  'logLevel',
  'onFatal',
  'text',
  'http',
  'console',
  'oneAddress',
] satisfies (keyof ClusterStartOptions)[])

export interface CheckedClusterOptions extends CheckedOptions {
  readonly nodeIds: readonly NodeId[]
  readonly racks: readonly string[]
  readonly oneAddress: ListenerPort | null
}

/** Throws `CONFIG` for an invalid option. */
export function checkClusterOptions(options: ClusterStartOptions): CheckedClusterOptions {
  checkNames(options, optionNames, 'A cluster')
  const { brokers = brokersDefault, racks = [], oneAddress, ...each } = options
  if (
    !Array.isArray(racks) ||
    !racks.every(rack => typeof rack === 'string' && rack !== '' && parseBrokerConfigs([['broker.rack', rack]]).ok)
  )
    throw new TidelogError('CONFIG', 'racks must be an array of names.')
  const count = wholeOption('brokers', brokers, 1, brokersMax)
  const checked = checkOptions(each)
  if (checked.settings.nodeId !== null)
    throw new TidelogError(
      'CONFIG',
      'The brokers of a cluster are numbered from 1: leave out the config node.id or broker.id.',
    )
  return {
    ...checked,
    racks: [...racks],
    oneAddress: listenerOption('oneAddress', oneAddress),
    nodeIds: Array.from({ length: count }, (_, index) => (index + 1) as NodeId),
  }
}

/** Options of `add`. All are optional. */
export interface AddBrokerOptions {
  /** By default the next of the cluster's `racks`, if it has any. */
  readonly rack?: string
  /** Broker configs for this broker, on top of the cluster's. */
  readonly configs?: ClusterStartOptions['configs']
}

/** Merges the cluster's options with those of an added broker. Throws `CONFIG` for an invalid option. */
export function checkAddOptions(
  cluster: ClusterStartOptions,
  options: AddBrokerOptions,
): Pick<CheckedClusterOptions, 'settings' | 'racks'> {
  checkNames(options, new Set(['rack', 'configs']), 'add')
  const { rack, configs = {} } = options
  if (rack !== undefined && (typeof rack !== 'string' || rack === ''))
    throw new TidelogError('CONFIG', 'rack must be a name.')
  checkOptions({ configs })
  const own = { configs: { ...cluster.configs, ...configs }, ...(rack !== undefined && { racks: [rack] }) }
  const { settings, racks } = checkClusterOptions({ ...cluster, ...own })
  return { settings, racks }
}

/** The settings that all brokers share, plus this broker's rack. */
export function inRack({ settings, racks }: CheckedClusterOptions, nodeId: NodeId): Settings {
  if (racks.length === 0) return settings
  const parsed = parseBrokerConfigs([...settings.broker.given, ['broker.rack', racks[(nodeId - 1) % racks.length]!]])
  invariant(parsed.ok, 'racks were checked')
  return { ...settings, broker: parsed.value }
}

/** The ports that a broker has used. It listens on the same ones after a restart. */
export interface OwnPorts {
  readonly kafka: number
  readonly text: number | null
  readonly http: number | null
}

export function settingsOf(
  settings: Settings,
  nodeId: NodeId,
  nodeIds: readonly NodeId[],
  ports: OwnPorts | null,
): Settings {
  const listenerOf = (listener: ListenerPort | null, port: number | null): ListenerPort | null =>
    listener === null || port === null ? listener : { ...listener, port }
  // A placeholder address for inter-broker traffic. Nothing listens on it, because the other brokers are in this
  // process.
  const address = { host: settings.host, port: 0 }
  return {
    ...settings,
    cluster: { nodeId, nodes: nodeIds.map(id => ({ nodeId: id, address })), listen: address, secret: null },
    port: ports?.kafka ?? settings.port,
    textPort: listenerOf(settings.textPort, ports?.text ?? null),
    httpPort: listenerOf(settings.httpPort, ports?.http ?? null),
  }
}

/**
 * Short timeouts: no slow network lies between these brokers, and tests want a fast failover. They are shorter than
 * many a stall of the process, which `shared-clock.ts` therefore does not count.
 */
export const clusterNodeSettings: NodeSettings = {
  ...nodeSettings,
  slowdown: undefined,
  raftTickMs: 10,
  controlMs: 5,
  chain: { ...nodeSettings.chain, fenceWaitMs: 50, proposeRetryMs: 100, placeRetryMs: 100 },
  liveness: { ...defaultLivenessSettings, renewMs: 25, sessionMs: 200, stallMs: 50 },
  controller: { ...defaultControllerSettings, repeatMs: 100, growPauseMs: 100 },
}
