/** What a cluster holds beyond `contents.ts`: what read_committed shows, users, ACLs and quotas. And how its nodes are started. */
import { join } from 'node:path'
import { pausedUntilConfig } from '../../src/cluster/broker-configs.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machines } from '../support/machines.ts'
import { readCommitted } from '../support/read-committed.ts'
import { quick } from '../support/stored.ts'
import { type Contents, configsOf, contentsOf } from './contents.ts'

export interface ClusterContents extends Omit<Contents, 'nodeId'> {
  /** The values that read_committed shows in the first partition of each topic. */
  readonly committed: Readonly<Record<string, readonly string[]>>
  readonly users: readonly string[]
  readonly acls: readonly string[]
  readonly quotas: readonly string[]
  /** Only if the cluster has dynamic broker configs. */
  readonly configs?: Readonly<Record<string, string | null>>
}

/** Small files, and a listener that needs no authentication although there are users. */
export const clusterSet = {
  ...quick,
  'tidelog.store.metadata.ms': 1_000,
  'tidelog.journal.bytes': 16 << 20,
  'transaction.state.log.num.partitions': 2,
  'log.cleaner.backoff.ms': 100,
  listeners: 'OPEN://127.0.0.1:0',
  'listener.security.protocol.map': 'OPEN:PLAINTEXT',
  'super.users': 'User:ANONYMOUS',
}

/** A recorded member sends no heartbeats, and must outlast a test on a slow machine. */
const longSessions = {
  'group.consumer.session.timeout.ms': 3_600_000,
  'group.consumer.max.session.timeout.ms': 3_600_000,
}

/** `write-cluster.ts` describes them. */
export const samples = ['cluster', 'joined', 'stateless'] as const
export type Sample = (typeof samples)[number]

/** Three founders with `node-1` to `node-3` and `store` in a folder, and in `joined` also `node-4`; none is started. */
export async function clusterIn(dir: string, sample: Sample, env: Readonly<Record<string, string>> = {}) {
  // Records of diskless topics stay in journals and shared objects only while their segments are open.
  const set = sample === 'cluster' ? clusterSet : { ...clusterSet, ...longSessions, 'tidelog.store.roll.ms': -1 }
  const flags = ['--store', join(dir, 'store'), ...(sample === 'stateless' ? ['--stateless'] : [])]
  const cluster = await Machines.layOut({ dir, nodes: sample === 'joined' ? 4 : 3, canBeCut: false, set, flags, env })
  if (sample !== 'joined') return cluster
  const peers = cluster.node(1).options.flags?.[3]?.split(',') ?? []
  const [first = '', , , fourth = ''] = peers.map(entry => entry.slice(2))
  for (const node of cluster.nodes) {
    const own =
      node.nodeId === 4
        ? ['--join', first, '--peer-port', fourth.replace(/.*:/, ''), '--peer-advertise', fourth]
        : ['--node-id', `${node.nodeId}`, '--peers', peers.slice(0, 3).join(',')]
    node.options = { ...node.options, flags: [...own, ...flags] }
  }
  return cluster
}

export async function clusterContentsOf(cluster: Machines): Promise<ClusterContents> {
  await using stack = new AsyncDisposableStack()
  const nodes = new Map<number, KafkaClient>()
  for (const { nodeId, port } of cluster.nodes.filter(node => node.isRunning))
    nodes.set(nodeId, stack.use(await KafkaClient.connect(port)))
  const client = nodes.get(1) as KafkaClient
  const { clusterId, topics, groups } = await contentsOf(client, nodes)
  const committed: Record<string, string[]> = {}
  for (const [topic, { partitions }] of Object.entries(topics)) {
    const { nodeId } = await cluster.leaderOf(topic, 0)
    if (partitions[0]?.start === 0) committed[topic] = await readCommitted(nodes.get(nodeId) as KafkaClient, topic, 0)
  }
  // A restore adds the pause of retention, which `test/clients/retention-pause.test.ts` checks.
  const { [pausedUntilConfig]: _, ...configs } = await configsOf(client, 'broker', '')
  const security = await securityOf(client)
  return { clusterId, topics, groups, committed, ...security, ...(Object.keys(configs).length > 0 && { configs }) }
}

async function securityOf(client: KafkaClient): Promise<Pick<ClusterContents, 'users' | 'acls' | 'quotas'>> {
  const any = 1
  const { results } = await client.call(apis.describeUserScramCredentials, 0, { users: null })
  const { resources } = await client.call(apis.describeAcls, 2, {
    resourceTypeFilter: any,
    resourceNameFilter: null,
    patternTypeFilter: any,
    principalFilter: null,
    hostFilter: null,
    operation: any,
    permissionType: any,
  })
  const { entries } = await client.call(apis.describeClientQuotas, 1, { components: [], strict: false })
  const lines = (items: readonly unknown[]) => items.map(item => JSON.stringify(item)).sort()
  return { users: lines(results), acls: lines(resources), quotas: lines(entries ?? []) }
}
