/** A cluster of real processes whose members change: it begins as a standalone node, and all others come by `--join`. */

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { HealthDeadline } from '../../sim/full/health-deadline.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { ask } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machine } from '../support/machines.ts'
import { steadyPort, type TidelogOptions } from '../support/tidelog.ts'

export interface ElasticClusterOptions {
  readonly dir: string
  /** How many machines there will ever be. */
  readonly machines: number
  readonly set: NonNullable<TidelogOptions['set']>
}

interface Ports {
  readonly port: number
  readonly textPort: number
  readonly httpPort: number
  readonly peerPort: number
}

interface Report {
  readonly status: string
  readonly nodes: readonly { readonly id: number; readonly controller: boolean; readonly behindBytes: number }[]
  readonly problems: readonly { readonly message: string }[]
}

const joinMsMax = 90_000

export class ElasticCluster implements AsyncDisposable {
  /** By node id. */
  readonly members = new Map<number, Machine>()
  /** Also those that have left, in the order in which they came. */
  readonly machines: Machine[] = []
  readonly #options: ElasticClusterOptions
  readonly #ports: readonly Ports[]

  private constructor(options: ElasticClusterOptions, ports: readonly Ports[]) {
    this.#options = options
    this.#ports = ports
  }

  static async start(options: ElasticClusterOptions): Promise<ElasticCluster> {
    const ports: Ports[] = []
    while (ports.length < options.machines) {
      const port = await steadyPort()
      const textPort = await steadyPort()
      ports.push({ port, textPort, httpPort: await steadyPort(), peerPort: await steadyPort() })
    }
    await writeFile(join(options.dir, 'secret'), 'a secret of more than sixteen bytes\n')
    const fleet = new ElasticCluster(options, ports)
    await fleet.add()
    return fleet
  }

  /** The clients' bootstrap list: every machine that there was, is or will be. */
  get address(): string {
    return addressOf(this.#ports)
  }

  /** Of the members that run now. */
  get runningAddress(): string {
    return addressOf(this.#running())
  }

  /** Starts a new machine, and returns its node id when it serves. With an id, it replaces that node. */
  async add(wantedId?: number): Promise<number> {
    const { dir, set } = this.#options
    const { peerPort, ...ports } = this.#ports[this.machines.length] as Ports
    const contacts = [...this.members.values()].map(member => `localhost:${this.#portsOf(member).peerPort}`)
    const flags = [
      ...['--peer-port', String(peerPort), '--cluster-secret-file', join(dir, 'secret'), '--store', join(dir, 'store')],
      ...(contacts.length === 0 ? [] : ['--join', contacts.join(',')]),
      ...(wantedId === undefined ? [] : ['--node-id', String(wantedId)]),
    ]
    const number = this.machines.length + 1
    const machine = new Machine(number, { dataDir: join(dir, `machine-${number}`), ...ports, set, flags })
    this.machines.push(machine)
    await machine.start()
    const nodeId = contacts.length === 0 ? 1 : await nodeIdOf(machine)
    this.members.set(nodeId, machine)
    return nodeId
  }

  member(nodeId: number): Machine {
    const machine = this.members.get(nodeId)
    if (machine === undefined) throw new RangeError(`there is no node ${nodeId}`)
    return machine
  }

  /** Throws while the partition has no leader. */
  async leaderOf(topic: string, partition: number): Promise<Machine> {
    await using client = await KafkaClient.connect((this.#running()[0] as Machine).port)
    const { topics } = await client.call(apis.metadata, 9, { topics: [{ name: topic }], allowAutoTopicCreation: false })
    return this.member(topics[0]?.partitions.find(each => each.partitionIndex === partition)?.leaderId ?? -1)
  }

  /** Waits until each member has reported a healthy cluster of exactly the members. Returns the controller. */
  async healthy(): Promise<number> {
    let why = ''
    let missingBytes = 0
    const expected = String([...this.members.keys()].sort((a, b) => a - b))
    const left = new Map(this.members)
    const probe = async () => {
      let controller = -1
      for (const [nodeId, { httpPort }] of left) {
        const { text } = await ask(httpPort, '/api/v1/cluster')
        const { status, nodes = [], problems } = JSON.parse(text) as Partial<Report>
        const ids = String(nodes.map(({ id }) => id))
        why = `node ${nodeId} says ${status}, with nodes ${ids}: ${problems?.map(({ message }) => message).join('; ')}`
        missingBytes = nodes.reduce((sum, { behindBytes }) => sum + behindBytes, 0)
        if (status !== 'healthy' || ids !== expected) return null
        controller = nodes.find(node => node.controller)?.id ?? -1
        left.delete(nodeId)
      }
      return controller
    }
    for (const deadline = new HealthDeadline(performance.now()); ; await sleep(200)) {
      const controller = await probe()
      if (controller !== null) return controller
      const missed = deadline.whyMissed(performance.now(), () => missingBytes)
      if (missed !== null) throw new Error(`nodes ${expected}: ${missed}: ${why}`)
    }
  }

  /** Leaves in a folder what each machine has logged, and what the members know now. */
  async saveFacts(folder: string, topics: readonly string[]): Promise<void> {
    for (const [index, machine] of this.machines.entries())
      await machine.saveFacts(join(folder, `machine-${index + 1}`), topics)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.machines.map(machine => machine.kill()))
  }

  #running(): Machine[] {
    return [...this.members.values()].filter(({ process }) => process.isRunning)
  }

  #portsOf(machine: Machine): Ports {
    return this.#ports[this.machines.indexOf(machine)] as Ports
  }
}

const addressOf = (all: readonly { readonly port: number }[]) => all.map(({ port }) => `127.0.0.1:${port}`).join(',')

async function nodeIdOf({ process }: Machine): Promise<number> {
  return Number((await process.logs(/joined as node (\d+)/, joinMsMax))[1])
}
