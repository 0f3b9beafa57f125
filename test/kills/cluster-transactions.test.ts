/**
 * Transactions of both versions of the protocol over three partitions, while brokers are killed, restarted and cut off. Each transaction
 * writes its name once into every partition: whoever reads committed records finds it in all of them or in none, as its producer was told.
 *
 *     KILLS_SEED=7 KILLS_CYCLES=50 npm run kills -- --cluster
 */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Prng } from '../../src/base/prng.ts'
import { startCluster, type TestCluster } from '../../src/embed/cluster/cluster.ts'
import { atLeader } from '../support/at-leader.ts'
import { readCommitted, readEnds } from '../support/read-committed.ts'
import { TransactionalProducer } from '../support/transactional-producer.ts'
import { eventually } from '../support/waiting.ts'

const { KILLS_CYCLES = 6, KILLS_SEED = Date.now() % 1_000_000_000 } = process.env
const seed = Number(KILLS_SEED)
const topic = 'ledger'
const partitions = [0, 1, 2]
const timeoutMs = 5_000
const calmMsMax = 20_000
/** They go on after each fault. */
const transactionsMin = 10
const goOnMsMax = 30_000

type Outcome = 'committed' | 'aborted' | 'unknown'

class Load {
  readonly outcomes = new Map<string, Outcome>()
  readonly #cluster: TestCluster
  #isOver = false

  constructor(cluster: TestCluster) {
    this.#cluster = cluster
  }

  get ended(): number {
    return [...this.outcomes.values()].filter(outcome => outcome !== 'unknown').length
  }

  stop(): void {
    this.#isOver = true
  }

  async run(transactionalId: string, version: 1 | 2): Promise<void> {
    const options = { brokers: this.#cluster.brokers, transactionalId, topic, version, timeoutMs }
    for (let number = 0; !this.#isOver; ) {
      try {
        await using producer = await TransactionalProducer.open(options)
        for (; !this.#isOver; number++) await this.#transact(producer, `${transactionalId}-${number}`, number % 4 !== 0)
      } catch {
        // It was lost with a coordinator that was away for too long: a new producer takes its place.
        number++
      }
    }
  }

  async #transact(producer: TransactionalProducer, name: string, isCommit: boolean): Promise<void> {
    this.outcomes.set(name, 'unknown')
    for (const partition of partitions) await producer.send(partition, name)
    await producer.end(isCommit)
    this.outcomes.set(name, isCommit ? 'committed' : 'aborted')
  }
}

it(`transactions stay atomic through kills and network partitions (KILLS_SEED=${seed})`, {
  timeout: 240_000,
}, async () => {
  const prng = new Prng(seed)
  await using cluster = await startCluster({ brokers: 3 })
  await cluster.createTopic(topic, { partitions: partitions.length })
  const load = new Load(cluster)
  const running = ([1, 2, 1, 2] as const).map((version, i) => load.run(`version ${version}, ${i}`, version))
  for (let i = 0; i < Number(KILLS_CYCLES); i++) {
    await sleep(prng.between(300, 1_000))
    await disturb(cluster, prng)
    const { ended } = load
    await eventually(goOnMsMax, 'transactions that go on', () => load.ended >= ended + transactionsMin)
  }
  load.stop()
  await Promise.all(running)

  const found = new Map<string, number[]>()
  for (const partition of partitions) {
    const place = { topic, partition }
    // What nobody ends any more times out.
    await eventually(calmMsMax, `the end of all transactions in partition ${partition}`, async () => {
      const [stable, end] = await atLeader(cluster, place, client => readEnds(client, topic, partition))
      return stable === end
    })
    for (const name of await atLeader(cluster, place, client => readCommitted(client, topic, partition)))
      found.set(name, [...(found.get(name) ?? []), partition])
  }
  for (const [name, outcome] of load.outcomes) {
    const places = found.get(name) ?? []
    const allowed = { committed: [partitions], aborted: [[]], unknown: [partitions, []] }[outcome]
    assert.ok(
      allowed.some(each => String(each) === String(places)),
      `${name} is ${outcome}, and found in partitions ${places}`,
    )
  }
})

async function disturb(cluster: TestCluster, prng: Prng): Promise<void> {
  const broker = prng.between(1, 4)
  if (prng.chance(0.4)) {
    cluster.partition([broker])
    await sleep(prng.between(200, 2_500))
    cluster.heal()
    return
  }
  // Now and then all of them at once: what is decided is on their disks.
  const dying = prng.chance(0.25) ? [1, 2, 3] : [broker]
  await cluster.kill(...dying)
  await sleep(prng.between(100, 1_500))
  await cluster.restart(...dying)
}
