/** Three real nodes with one topic, each on its own host of a private network. Clients run on the gateway. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Agent } from '../operations/deploy/agent.ts'
import { type Host, type Network, shell } from '../operations/deploy/network.ts'
import { program, Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

export const topic = 'orders'
export const partitionCount = 12
export const waitMsMax = 120_000
const { DEGRADED_SET } = process.env

export interface Node {
  readonly id: number
  readonly host: Host
  readonly process: Tidelog
}

interface Health {
  readonly status: string
  readonly controller: number | null
  readonly nodes: readonly { readonly id: number; readonly leads: number }[]
  readonly notes: readonly { readonly code: string; readonly message: string }[]
}

export class NetworkedCluster {
  readonly gateway: Host
  readonly nodes: Node[] = []
  readonly #agent: Agent

  private constructor(gateway: Host) {
    this.gateway = gateway
    this.#agent = new Agent(gateway)
  }

  /** Starts the nodes. They stop when the network is disposed of. */
  static async start(network: Network): Promise<NetworkedCluster> {
    const cluster = new NetworkedCluster(network.gateway)
    const hosts = await Promise.all([1, 2, 3].map(id => network.addHost(`node-${id}`)))
    const secret = join(network.folder('secret'), 'secret')
    writeFileSync(secret, 'a secret of sixteen bytes and more\n', { mode: 0o600 })
    const peers = hosts.map(({ address }, at) => `${at + 1}@${address}:9093`).join()
    const common = ['--peers', peers, '--cluster-secret-file', secret, '--insecure-listen']
    if (DEGRADED_SET) common.push('--set', DEGRADED_SET)
    for (const [at, host] of hosts.entries()) {
      const flags = ['--node-id', String(at + 1), '--host', host.address, ...common]
      const dataDir = network.folder(host.name)
      const process = Tidelog.spawn({ dataDir, port: 9092, httpPort: 8080, flags, under: host.enter })
      host.cleanups.push(() => process.kill())
      cluster.nodes.push({ id: at + 1, host, process })
    }
    for (const { process } of cluster.nodes) await process.ready()
    await cluster.healthy()
    await shell(
      cluster.gateway,
      `"${program}" topic create ${topic} --partitions ${partitionCount} -b ${cluster.address}`,
    )
    return cluster
  }

  get address(): string {
    return this.nodes.map(({ host }) => `${host.address}:9092`).join()
  }

  /** Fetches the health report, or returns null if there is no response. */
  health(node?: Node): Promise<Health | null> {
    return this.#get('cluster', node)
  }

  /** Waits until the cluster is healthy, and every node leads at least `leadsMin` partitions. */
  healthy(leadsMin = 0): Promise<Health> {
    const probe = async () => {
      const health = await this.health()
      return health?.status === 'healthy' && health.nodes.every(({ leads }) => leads >= leadsMin) && health
    }
    return eventually(waitMsMax, 'a healthy cluster', probe, 500)
  }

  /** The sum of the partitions' leader epochs, which also counts the changes that polling would miss. */
  async leaderEpochs(node: Node): Promise<number> {
    const probe = () => this.#get<{ partitions: { leaderEpoch: number }[] }>(`topics/${topic}`, node)
    const { partitions } = await eventually(waitMsMax, 'a description of the topic', probe, 500)
    assert.equal(partitions.filter(({ leaderEpoch }) => leaderEpoch >= 0).length, partitionCount)
    return partitions.reduce((sum, { leaderEpoch }) => sum + leaderEpoch, 0)
  }

  /** How often a node has become the controller. */
  get elections(): number {
    return this.nodes.flatMap(({ id, process }) => process.stderr.split(`node ${id} is the controller`).slice(1)).length
  }

  async #get<T>(path: string, node = this.nodes[0]): Promise<T | null> {
    return (await this.#agent.call('json', `http://${node?.host.address}:8080/api/v1/${path}`)) as T | null
  }
}
