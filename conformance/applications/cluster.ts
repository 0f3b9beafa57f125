/** Three real nodes and a Java application beside them, and the faults that every application must get through. */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { apis } from '../../src/wire/api-keys.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import type { Machines } from '../../test/support/machines.ts'
import { countForwarded, startNodes } from '../../test/support/planned-moves.ts'
import { readCommitted } from '../../test/support/read-committed.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { eventually } from '../../test/support/waiting.ts'
import { classPath, librariesOf, QUICK_START } from '../java/maven.ts'
import { JavaProgram } from '../java/program.ts'

/** Of every topic that a test reads or writes. */
export const partitions = [0, 1, 2]
/** Only ends a wait that hangs. */
export const waitMsMax = 180_000
const moveRounds = 3

export class ApplicationCluster implements AsyncDisposable {
  readonly dir: string
  readonly cluster: Machines
  readonly #classPath: string
  readonly #stack: AsyncDisposableStack
  #application: JavaProgram | null = null

  private constructor(dir: string, cluster: Machines, classPath: string, stack: AsyncDisposableStack) {
    this.dir = dir
    this.cluster = cluster
    this.#classPath = classPath
    this.#stack = stack
  }

  /** Builds the application in `folder` on first use, in conformance/.cache. */
  static async start(folder: string, topics: readonly string[] = []): Promise<ApplicationCluster> {
    const pom = join(import.meta.dirname, folder, 'pom.xml')
    const sources = join(import.meta.dirname, folder, 'src')
    const cache = join(import.meta.dirname, '../.cache/applications', folder)
    mkdirSync(cache, { recursive: true })
    const path = await (existsSync(sources) ? classPath(pom, sources, cache) : librariesOf(pom, cache))
    await using stack = new AsyncDisposableStack()
    const dir = stack.use(await tempDir()).path
    const cluster = stack.use(await startNodes(dir))
    await cluster.whole(waitMsMax)
    await using client = await KafkaClient.connect(cluster.node(1).port)
    for (const topic of topics) await client.createTopic(topic, partitions.length)
    return new ApplicationCluster(dir, cluster, path, stack.move())
  }

  launch(...args: string[]): JavaProgram {
    const flags = ['-Xmx1g', `-Djava.io.tmpdir=${this.dir}`, '-Dorg.slf4j.simpleLogger.defaultLogLevel=error']
    this.#application = this.#stack.use(new JavaProgram([...QUICK_START, ...flags, '-cp', this.#classPath, ...args]))
    return this.#application
  }

  async killApplication(): Promise<void> {
    await this.#application?.kill()
    this.#application = null
  }

  /** As `eventually`, but also while `probe` throws. Fails with the application's last output, and at once if that has ended. */
  async until<T>(what: string, probe: () => Promise<T | null | undefined | false>): Promise<T> {
    let lastError = ''
    const attempt = async () => {
      assert.ok(!this.#application?.hasEnded, `the application ended before ${what}`)
      return await probe().catch(error => {
        lastError = String(error)
        return null
      })
    }
    return await eventually(waitMsMax, what, attempt, 500).catch(error =>
      assert.fail([error.message, lastError, this.#application?.output].join('\n')),
    )
  }

  /** The committed values, one partition after another, once they satisfy `isEnough`. */
  read(topic: string, isEnough: (values: string[]) => boolean = () => true): Promise<string[]> {
    return this.until(`the expected records in ${topic}`, async () => {
      const reads = partitions.map(each => this.atLeader(topic, each, client => readCommitted(client, topic, each)))
      const values = (await Promise.all(reads)).flat()
      return isEnough(values) && values
    })
  }

  /** The values of open and aborted transactions too. */
  readUncommitted(topic: string): Promise<string[]> {
    return this.until(`a read of ${topic}`, async () => {
      const reads = partitions.map(each => this.atLeader(topic, each, client => client.readAll(topic, each)))
      return (await Promise.all(reads)).flat().flatMap(({ records }) => records.map(({ value }) => String(value)))
    })
  }

  async atLeader<T>(topic: string, partition: number, ask: (client: KafkaClient) => Promise<T>): Promise<T> {
    await using client = await KafkaClient.connect((await this.cluster.leaderOf(topic, partition)).port)
    return await ask(client)
  }

  /** Moves all leaders and coordinators, restarts a leader of `topic` and kills one. The application must catch up after each step. */
  async disturb(t: TestContext, topic: string, catchUp: () => Promise<unknown>): Promise<void> {
    const { cluster } = this
    await catchUp()
    let moves = 0
    for (let round = 0; round < moveRounds; round++) {
      moves += await this.#moveLeaders()
      await catchUp()
    }
    const forwarded = await countForwarded(cluster)
    assert.ok(forwarded > 0, 'no batch was forwarded')

    await (await cluster.leaderOf(topic, 0)).restart()
    await cluster.whole(waitMsMax)
    await catchUp()

    const killed = await cluster.leaderOf(topic, 1)
    assert.equal((await killed.process.kill()).signal, 'SIGKILL')
    await catchUp()
    assert.notEqual((await cluster.leaderOf(topic, 1)).nodeId, killed.nodeId)
    await killed.start()
    await cluster.whole(waitMsMax)
    t.diagnostic(`${moves} leader moves, ${forwarded} forwarded batches, a restart and a kill`)
  }

  /** Gives every partition to the next node, and returns their number when all have moved. */
  async #moveLeaders(): Promise<number> {
    await this.cluster.whole(waitMsMax)
    const moves = (await this.cluster.partitions(1)).map(({ topic, partition, leader }) => ({
      topic,
      partitionIndex: partition,
      replicas: [0, 1, 2].map(step => ((leader + step) % 3) + 1),
    }))
    const topics = [...Map.groupBy(moves, ({ topic }) => topic)].map(([name, partitions]) => ({ name, partitions }))
    await using client = await KafkaClient.connect(this.cluster.node(1).port)
    await client.call(apis.alterPartitionReassignments, 0, { topics })
    await client.call(apis.electLeaders, 2, { electionType: 0, topicPartitions: null })
    await this.until('the move of all leaders', async () => {
      const now = await this.cluster.partitions(1)
      return moves.every(({ topic, partitionIndex, replicas }) =>
        now.some(each => each.topic === topic && each.partition === partitionIndex && each.leader === replicas[0]),
      )
    })
    return moves.length
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync()
  }
}
