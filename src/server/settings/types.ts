/** A broker's settings, after its flags and config files have been read and checked. */
import type { NodeId } from '../../base/ids.ts'
import type { NodeRole } from '../../cluster/record-tables.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import type { Address } from '../../platform/sockets/address.ts'
import type { StorePlace } from '../../platform/store/place.ts'
import type { ClusterSettings } from './cluster-settings.ts'
import type { FirstUser } from './first-user.ts'
import type { KafkaListener } from './kafka-listeners.ts'
import type { logLevels } from './option-table.ts'
import type { TlsSettings } from './tls-settings.ts'

export interface Settings {
  readonly dataDir: string
  /** Left out where the journal is in the data directory. */
  readonly journalDir?: string | undefined
  /** The data directories of all shards, where each has a disk of its own. */
  readonly disks?: readonly string[]
  /** Null: the data directory's; a new one is of node 1. */
  readonly nodeId: GivenNodeId | null
  /** Null: this node is by itself. */
  readonly cluster: ClusterSettings | null
  /** Left out for both roles. */
  readonly role?: NodeRole
  /** How many nodes this machine has: `shards.ts` says what each of them is started with. */
  readonly shards: number
  /** Of the doors other than Kafka's, and of that, too, unless `listeners` says more. */
  readonly host: string
  /** The address told to clients; null for the one that each of them connected to. */
  readonly advertise: Address | null
  readonly port: number
  /** Kafka's listeners; null for one, by host, port and advertised address. */
  readonly listeners: readonly KafkaListener[] | null
  /** Null: this node has no certificate, and speaks in clear text. */
  readonly tls: TlsSettings | null
  /** Whether the start makes that certificate. */
  readonly makesCertificate: boolean
  /** Null: the door stays closed. */
  readonly textPort: DoorPort | null
  readonly httpPort: DoorPort | null
  /** Left out unless it is set. */
  readonly metricsPort?: DoorPort | null
  /** Names by which HTTP may be asked, besides those of loopback, the host and the advertised one. */
  readonly httpNames: readonly string[]
  /** Left out for `local`. */
  readonly httpWrites?: HttpWrites
  /** Left out for `on`. */
  readonly console?: ConsoleMode
  /** Made at the start where he is not there yet, as a super user. */
  readonly firstUser: FirstUser | null
  /** Made or updated at the start; left out if `sasl.jaas.config` lists none. */
  readonly jaasUsers?: readonly FirstUser[]
  readonly insecureListen: boolean
  readonly acceptDataLoss: boolean
  /** Null: none was named. */
  readonly store: StorePlace | null
  /** An empty data directory is filled from the store. */
  readonly restore: boolean | ClusterName
  /** The cluster's history in the store goes on from here, whoever else seems to be alive. */
  readonly takeOver: boolean
  /** The object store has everything, and the data directory may be lost. Left out for false. */
  readonly isStateless?: boolean
  /** The folder of a volume for the journals of diskless topics; left out where they are in the store. */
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
  /** Whether a data directory of another node is refused. */
  readonly isRequired: boolean
}

/** Where a door other than Kafka's listens. */
export interface DoorPort {
  /** 0 for a free one. */
  readonly port: number
  /** Somebody asked for this very port: that it is taken is an error then. */
  readonly isGiven: boolean
}

export type LogLevel = (typeof logLevels)[number]
