/** A broker's settings, after its flags and config files have been read and checked. */

import type { NodeId } from '../../base/ids.ts'
import type { NodeRole } from '../../cluster/state/record-schemas.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import type { Address } from '../../platform/sockets/address.ts'
import type { StoreLocation } from '../../platform/store/location.ts'
import type { ClusterSettings } from './cluster-settings.ts'
import type { FirstUser } from './first-user.ts'
import type { JaasFile } from './jaas-file.ts'
import type { KafkaListener } from './kafka-listeners.ts'
import type { logLevels } from './option-list.ts'
import type { TlsSettings } from './tls-settings.ts'

export interface Settings {
  readonly dataDir: string
  /** Undefined if the journal is in the data directory. */
  readonly journalDir?: string | undefined
  /** The data directories of all shards, if each has its own disk. */
  readonly disks?: readonly string[]
  /** Null to use the data directory's id. A new directory gets id 1. */
  readonly nodeId: GivenNodeId | null
  /** Null for a standalone broker. */
  readonly cluster: ClusterSettings | null
  /** Whether the node is only a broker or only a storage node (`--roles`). Undefined if it is both. */
  readonly role?: NodeRole
  /** The file that the cluster secret was read from. */
  readonly secretFile?: string
  /** A second cluster secret, for the time of a rotation. */
  readonly oldSecret?: Buffer
  /** The name of the machine that this node runs on, if its host name does not tell. */
  readonly machine?: string
  /** The number of nodes on this machine. `shards.ts` derives the settings of each. */
  readonly shards: number
  /** The host that all listeners bind, except Kafka listeners that `listeners` configures. */
  readonly host: string
  /** The advertised address. Null to advertise the address that each client connected to. */
  readonly advertise: Address | null
  readonly port: number
  /** The Kafka listeners. Null for a single listener that is defined by `host`, `port` and `advertise`. */
  readonly listeners: readonly KafkaListener[] | null
  /** Null if this node has no certificate and uses plaintext. */
  readonly tls: TlsSettings | null
  /** Whether the node generates its own TLS certificate at startup. */
  readonly makesCertificate: boolean
  /** Null if the listener is disabled. */
  readonly textPort: ListenerPort | null
  readonly httpPort: ListenerPort | null
  /** The port that serves only metrics and health checks. Undefined unless `--metrics-port` is set. */
  readonly metricsPort?: ListenerPort | null
  /** Host names that the HTTP listener accepts, besides loopback names, `host` and the advertised host. */
  readonly httpNames: readonly string[]
  /** Which clients may make changes over HTTP (`--http-writes`). Undefined means `local`. */
  readonly httpWrites?: HttpWrites
  /** Whether the web console is on, read-only or off. Undefined means `on`. */
  readonly console?: ConsoleMode
  /** A super user that is created at startup if it does not exist yet. */
  readonly firstUser: FirstUser | null
  /** Users that are created or updated at startup. Undefined if `sasl.jaas.config` lists none. */
  readonly jaasUsers?: readonly FirstUser[]
  readonly jaasFile?: JaasFile
  readonly insecureListen: boolean
  readonly acceptDataLoss: boolean
  /** Null if no object store is configured. */
  readonly store: StoreLocation | null
  /** Whether to fill an empty data directory from the object store. A string selects the cluster. */
  readonly restore: boolean | ClusterName
  /** Whether this node takes over the cluster's object store, even if another instance seems to be running. */
  readonly takeOver: boolean
  /** The name of the latest rollback of the data directory to a snapshot. */
  readonly rolledBack?: string | undefined
  /** `--stateless`: the object store has all data, and the data directory may be lost. Undefined means false. */
  readonly isStateless?: boolean
  /** The folder of a volume for the journals of diskless topics. Undefined if they are in the object store. */
  readonly journalStore?: string | undefined
  readonly logLevel: LogLevel
  readonly broker: BrokerConfigs
}

/** The id of a cluster as its tools show it. */
export type ClusterName = string

export const httpWrites = ['local', 'any', 'off'] as const

export type HttpWrites = (typeof httpWrites)[number]

export const consoleModes = ['on', 'read-only', 'off'] as const

export type ConsoleMode = (typeof consoleModes)[number]

export interface GivenNodeId {
  readonly nodeId: NodeId
  /** Whether startup fails if the data directory has a different node id. */
  readonly isRequired: boolean
}

/** The port of a listener other than Kafka's. */
export interface ListenerPort {
  /** 0 selects any free port. */
  readonly port: number
  /** Whether the operator set this port explicitly. It is then an error if the port is in use. */
  readonly isGiven: boolean
}

export type LogLevel = (typeof logLevels)[number]
