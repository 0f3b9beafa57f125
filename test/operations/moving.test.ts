/** Clusters that shrink to one or two nodes, with an operator who does what each refusal says. Real processes. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { Cli } from '../support/cli.ts'
import { tempDir } from '../support/temp-dir.ts'
import { steadyPorts, Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const set = { 'offsets.topic.num.partitions': 2, 'transaction.state.log.num.partitions': 2 }
const words = (line: string) => line.split(' ')

/** Machines with one disk or several, and the records that a transactional producer and a group have left on them. */
class MultiDiskCluster implements AsyncDisposable {
  readonly #dir: Awaited<ReturnType<typeof tempDir>>
  readonly #machines = new Map<string, { port: number; peerPort: number; flags: string[]; process?: Tidelog }>()
  #written = 0

  constructor(dir: Awaited<ReturnType<typeof tempDir>>) {
    this.#dir = dir
  }

  static async create(): Promise<MultiDiskCluster> {
    const dir = await tempDir()
    await writeFile(join(dir.path, 'secret'), 'the same on all of the nodes\n')
    return new MultiDiskCluster(dir)
  }

  get #brokers(): string[] {
    return [...this.#machines.values()].flatMap(({ process }) => (process?.isRunning ? [process.address] : []))
  }

  get cli(): Cli {
    return new Cli(this.#brokers.join())
  }

  /** The first machine founds the cluster, and the others join it. */
  async add(name: string, disks = 1): Promise<void> {
    const port = await steadyPorts([0, 1, 100, 101, 200, 201])
    const [first] = this.#machines.values()
    const flags = ['--peer-port', String(port + 1), '--cluster-secret-file', join(this.#dir.path, 'secret')]
    if (first !== undefined) flags.push('--join', `localhost:${first.peerPort}`)
    for (let disk = 2; disk <= disks; disk++) flags.push('--data-dir', join(this.#dir.path, `${name}-${disk}`))
    this.#machines.set(name, { port, peerPort: port + 1, flags })
    await this.restart(name)
  }

  async restart(name: string): Promise<void> {
    const machine = this.#machines.get(name) ?? assert.fail(name)
    await machine.process?.stop()
    machine.process = Tidelog.spawn({ ...machine, dataDir: join(this.#dir.path, name), set, httpPort: 0 })
    await machine.process.ready()
  }

  /** Writes a record in a transaction. The group must get exactly that one, so it has kept its offsets. */
  async work(): Promise<void> {
    const kafka = new Kafka({ brokers: this.#brokers, logLevel: logLevel.NOTHING, retry: { retries: 10 } })
    const producer = kafka.producer({ transactionalId: 'till', createPartitioner: Partitioners.DefaultPartitioner })
    const value = `order-${this.#written++}`
    await producer.connect()
    try {
      const transaction = await producer.transaction()
      await transaction.send({ topic: 'orders', messages: [{ value }] })
      await transaction.commit()
    } finally {
      await producer.disconnect()
    }
    assert.equal(await this.cli.text(words('consume orders --group billing --from-beginning -n 1')), `${value}\n`)
  }

  async check(nodes: number): Promise<void> {
    assert.match(await this.cli.text(words('cluster health --wait 1m')), new RegExp(`^healthy +${nodes} node`))
    await this.work()
    const read = await this.cli.text(words('consume orders'))
    assert.equal(read.trim().split('\n').length, this.#written)
  }

  /** Drains and removes the nodes of a machine. Returns the commands that refusals have advised. */
  async retire(name: string, ...nodeIds: number[]): Promise<string[]> {
    const advised: string[] = []
    for (const nodeId of nodeIds) {
      for (;;) {
        const { code, stderr } = await this.cli.run(words(`cluster drain ${nodeId} --wait 1m`))
        if (code === 0) break
        const [, topics = '', command = ''] =
          / of ([^;]+); add a node, or .*: tidelog (.*)$/m.exec(stderr) ?? assert.fail(stderr)
        for (const topic of topics.split(', ')) {
          const line = command.replace('NAME', topic)
          assert.ok(!advised.includes(line), `${line} did not help: ${stderr}`)
          advised.push(line)
          await this.cli.text(words(line))
        }
        await this.work()
      }
      await this.cli.text(words(`cluster remove ${nodeId}`))
    }
    assert.equal((await this.#machines.get(name)?.process?.ended())?.code, 78)
    return advised
  }

  async untilReplicated(replicas: number): Promise<void> {
    await eventually(60_000, `${replicas} replicas of the internal topics`, async () => {
      const topics = (await this.cli.json(words('topic list --internal -o json'))) as {
        internal: boolean
        replicationFactor: number
      }[]
      return topics.filter(({ internal, replicationFactor }) => internal && replicationFactor === replicas).length === 2
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#machines.values()].map(({ process }) => process?.isRunning && process.stop()))
    await this.#dir[Symbol.asyncDispose]()
  }
}

for (const disks of [1, 2]) {
  it(`a standalone broker moves to a machine with ${disks} disk(s)`, async () => {
    await using site = await MultiDiskCluster.create()
    await site.add('old')
    await site.cli.text(words('topic create orders --partitions 2'))
    await site.work()
    await site.add('new', disks)
    await site.untilReplicated(1 + disks)
    await site.check(1 + disks)
    const { code, stderr } = await site.cli.run(words('topic config __consumer_offsets --replication-factor 1'))
    assert.match(`${code} ${stderr}`, /^1 .*The brokers keep \d replicas of __consumer_offsets/)

    assert.deepEqual(await site.retire('old', 1), [])
    await site.check(disks)
    await site.restart('new')
    await site.check(disks)
  })
}

it('a cluster of three nodes shrinks to two and to one, and grows again', async () => {
  await using site = await MultiDiskCluster.create()
  for (const name of ['a', 'b', 'c']) await site.add(name)
  await site.cli.text(words('topic create orders --partitions 2 --config min.insync.replicas=2'))
  await site.work()
  assert.deepEqual(await site.retire('c', 3), ['topic config orders --replication-factor 2'])
  await site.check(2)
  assert.deepEqual(await site.retire('b', 2), [
    'topic config orders --add-config min.insync.replicas=1',
    'topic config orders --replication-factor 1',
  ])
  await site.check(1)
  for (const name of ['d', 'e']) await site.add(name)
  await site.untilReplicated(3)
  await site.check(3)
  assert.match(await site.cli.text(words('topic config __transaction_state')), /^min\.insync\.replicas +2 /m)
})
