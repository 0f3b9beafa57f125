/** The options for starting a broker: their names, defaults and help. `settings.ts` reads their values. */

export const logLevels = ['fatal', 'error', 'warn', 'info', 'debug', 'trace'] as const

export interface OptionDefinition {
  readonly name: string
  /** The placeholder for the value in the help. Null for a switch. */
  readonly value: string | null
  /** The option may also be given without its value. */
  readonly isValueOptional?: boolean
  readonly default: string | null
  /** The option is never accepted as a flag, because every user on the machine can see command lines. */
  readonly isSecret?: boolean
  readonly help: string
}

export const defaultDataDir = './data'

/** Every option except the broker configs, in the order of the help. */
export const optionList = [
  {
    name: 'data-dir',
    value: 'DIR',
    default: defaultDataDir,
    help: 'the data directory; repeat the flag to run one node for each disk',
  },
  {
    name: 'journal-dir',
    value: 'DIR',
    default: null,
    help: "a directory for the journal, on a disk of its own (default: in the data directory); 'tidelog move-journal' moves an existing one",
  },
  {
    name: 'host',
    value: 'HOST',
    default: 'localhost',
    help: 'the address to listen on; localhost is both 127.0.0.1 and ::1, and :: is every IPv4 and IPv6 address',
  },
  {
    name: 'advertise',
    value: 'HOST:PORT',
    default: null,
    help: 'the address advertised to Kafka clients (default: the address that the client connected to)',
  },
  { name: 'port', value: 'PORT', default: '9092', help: "the Kafka protocol's port; 0 picks a free one" },
  {
    name: 'text-port',
    value: 'PORT',
    default: '9091',
    help: "the text protocol's port; 0 picks a free one, off disables the listener",
  },
  {
    name: 'http-port',
    value: 'PORT',
    default: '8080',
    help: 'the HTTP port (health, metrics, JSON API); 0 picks a free one, off disables the listener',
  },
  {
    name: 'metrics-port',
    value: 'PORT',
    default: 'off',
    help: 'a port that serves only metrics and health checks, for Prometheus and load balancers; 0 picks a free one',
  },
  {
    name: 'http-names',
    value: 'NAME,…',
    default: null,
    help: 'host names that the HTTP listener accepts, besides localhost, IP addresses, --host and --advertise',
  },
  {
    name: 'http-writes',
    value: 'WHO',
    default: 'local',
    help: 'who may change something over HTTP, and who may read records there without authentication: local (authenticated clients; without authentication, localhost only), any or off',
  },
  {
    name: 'console',
    value: 'MODE',
    default: 'on',
    help: 'the web console and the routes that it adds to the HTTP API: on, read-only or off',
  },
  {
    name: 'shards',
    value: 'N',
    default: '1',
    help: "the number of nodes to run on this machine, one per core; clients see a cluster, and each node's ports are 100 above the previous node's",
  },
  {
    name: 'node-id',
    value: 'N',
    default: null,
    help: "this node's id (default: the id in the data directory; for a new directory 1, or with --join the next free id)",
  },
  {
    name: 'rack',
    value: 'NAME',
    default: null,
    help: "this node's rack or availability zone; the same as broker.rack",
  },
  {
    name: 'machine',
    value: 'NAME',
    default: null,
    help: "the machine that runs this node's container or virtual machine; voters and replicas are spread over machines (default: the advertised host)",
  },
  {
    name: 'peers',
    value: 'N@HOST:PORT,…',
    default: null,
    help: 'the nodes that found the cluster, including this one, with their inter-node addresses; use the same list on each of them',
  },
  {
    name: 'join',
    value: 'HOST:PORT,…',
    default: null,
    help: 'join a running cluster through the inter-node address of any of its nodes; with --node-id, replace that node; with --peers too, only nodes that it does not name join',
  },
  {
    name: 'roles',
    value: 'ROLES',
    default: 'broker,storage',
    help: 'what this node of a cluster does: a broker serves clients, and a storage node holds replicas',
  },
  {
    name: 'peer-host',
    value: 'HOST',
    default: null,
    help: 'the address to listen on for other nodes (default: --host)',
  },
  {
    name: 'peer-port',
    value: 'PORT',
    default: null,
    help: "the inter-node port (default: this node's port in --peers; 9093 with --join); with a cluster secret, it lets other nodes join a standalone node",
  },
  {
    name: 'peer-advertise',
    value: 'HOST:PORT',
    default: null,
    help: "the address at which other nodes reach this one (default: its address in --peers; else --peer-host, the host of --advertise, --host or the machine's name, with --peer-port)",
  },
  {
    name: 'peer-service',
    value: 'HOST:PORT',
    default: null,
    help: 'a DNS name that resolves to all nodes, with their inter-node port; this node founds a cluster only when all of them respond and are empty',
  },
  {
    name: 'cluster-secret-file',
    value: 'FILE',
    default: null,
    help: 'a file with a shared secret by which nodes authenticate each other; without it or TLS, anyone who can reach the inter-node port is accepted',
  },
  {
    name: 'old-cluster-secret-file',
    value: 'FILE',
    default: null,
    help: 'a file with the previous cluster secret, which is also accepted; for a rotation by restarts alone',
  },
  {
    name: 'tls-cert',
    value: 'FILE',
    default: null,
    help: "this node's certificate chain in PEM; enables TLS on all ports except PLAINTEXT and SASL_PLAINTEXT listeners",
  },
  { name: 'tls-key', value: 'FILE', default: null, help: 'the private key of that certificate, in PEM' },
  {
    name: 'tls-ca',
    value: 'FILE',
    default: null,
    help: 'the CA certificates for clients and other nodes, in PEM',
  },
  {
    name: 'first-user',
    value: 'NAME:PASSWORD',
    default: null,
    isSecret: true,
    help: 'a super user to create at startup if it does not exist; makes authentication mandatory',
  },
  {
    name: 'first-user-file',
    value: 'FILE',
    default: null,
    help: 'a file with NAME:PASSWORD of a super user to create at startup if it does not exist; makes authentication mandatory',
  },
  {
    name: 'set',
    value: 'NAME=VALUE',
    default: null,
    help: "a broker config, Kafka's or tidelog.*; may be repeated",
  },
  { name: 'config', value: 'FILE', default: null, help: 'a config file, see below' },
  { name: 'log-level', value: 'LEVEL', default: 'info', help: logLevels.join(', ') },
  {
    name: 'insecure-listen',
    value: null,
    default: 'false',
    help: 'allow listening on a non-loopback address without TLS and authentication; anyone who can connect has full access',
  },
  {
    name: 'accept-data-loss',
    value: null,
    default: 'false',
    help: 'after corruption or an emptied object store was reported: continue without the lost records',
  },
  {
    name: 'store',
    value: 'URL',
    default: null,
    help: 'the object store for tiered storage (topics with remote.storage.enable): s3://BUCKET/PREFIX?region=REGION, azure://ACCOUNT/CONTAINER/PREFIX, or a directory; off starts without the previous store',
  },
  {
    name: 'journal-store',
    value: 'FOLDER',
    default: null,
    help: 'a shared or reattachable volume that acknowledges records of diskless topics before --store has them; it must outlive this node',
  },
  {
    name: 'stateless',
    value: null,
    default: 'false',
    help: 'keep all records and metadata in --store; the data directory is a cache, and any or all of them may be deleted',
  },
  {
    name: 'restore',
    value: 'CLUSTER',
    isValueOptional: true,
    default: null,
    help: 'restore an empty data directory from --store after a disk loss; give the cluster id if the store has several clusters',
  },
  {
    name: 'take-over',
    value: null,
    default: 'false',
    help: 'take over the object store even if another instance of this cluster seems to be running; that instance stops uploading',
  },
  {
    name: 'rolled-back',
    value: 'NAME',
    default: null,
    help: 'the data directories of all nodes were rolled back to snapshots: continue as after a restore; acts once for each NAME',
  },
] as const satisfies readonly OptionDefinition[]
