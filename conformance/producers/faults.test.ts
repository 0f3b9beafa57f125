/** Real producers under faults: no library loses or doubles a record in a way that it does not with Apache Kafka. */
import assert from 'node:assert/strict'
import { after, before, it, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { crc32 } from 'node:zlib'
import { Prng } from '../../src/base/prng.ts'
import { Agent } from '../harness/agent.ts'
import { loadLanguage, prepare, reasonAgainst } from '../harness/prepare.ts'
import { ProxiedCluster, waitMsMax } from './cluster.ts'
import {
  failWhileSendWaits,
  faultNames,
  faults,
  loseResponseAfterMove,
  loseResponseWhileSendFails,
  mix,
  underLoad,
} from './faults.ts'
import { type Finding, type History, judge } from './judge.ts'
import { causesWithKafka, type Library, libraries } from './libraries.ts'
import { Producer, requestTimeoutMs } from './producer.ts'

const { TEST_SEED = '1', PRODUCERS_BROKER, PRODUCERS_CLIENT } = process.env
const chosen = libraries.filter(({ client }) => client === (PRODUCERS_CLIENT ?? client))
const cluster = new ProxiedCluster()

before(async () => {
  assert.ok(chosen.length > 0, `there is no library ${PRODUCERS_CLIENT}`)
  for (const folder of new Set(chosen.map(library => library.folder))) {
    const { language, folders } = await loadLanguage(folder)
    assert.equal(reasonAgainst(language) ?? (await prepare(language, folders, Number.POSITIVE_INFINITY)), null)
  }
  await cluster.start(PRODUCERS_BROKER)
})
after(() => cluster[Symbol.asyncDispose]())

// This comes first, because the node's return takes longer with every partition that a test leaves behind.
it('a node is killed during a mix of faults', async t => {
  let killed: Promise<void> | undefined
  await withAllProducers(t, async (producer, prng) => {
    killed ??= sleep(prng.between(500, 2000)).then(() => cluster.killNode())
    const [happened] = await underLoad(producer, prng, Promise.all([mix(producer, prng), killed]))
    return ['kill', ...happened]
  })
})

it('a send waits for its topic while another fails', t => withAllProducers(t, failWhileSendWaits))

it('a response is lost after a leader move', t => withAllProducers(t, loseResponseAfterMove))

it('a response is lost while another send fails', t => withAllProducers(t, loseResponseWhileSendFails))

it('only leaders move', t =>
  withAllProducers(t, (producer, prng) => underLoad(producer, prng, mix(producer, prng, ['leader move']))))

// Only a new producer is sure to meet a fault, so each kind comes first once.
for (const name of faultNames) {
  it(`a ${name}, and then a mix of faults`, t =>
    withAllProducers(t, async (producer, prng) => {
      assert.ok(await underLoad(producer, prng, faults[name](producer, prng, waitMsMax)), `there was no ${name}`)
      return [name, ...(await underLoad(producer, prng, mix(producer, prng)))]
    }))
}

/** Runs a script for all libraries at once, with and without idempotence. The script returns the faults that happened. */
async function withAllProducers(t: TestContext, script: (producer: Producer, prng: Prng) => Promise<string[]>) {
  await using agents = new AsyncDisposableStack()
  const opened = []
  // One after the other, because so many programs that start at once make each other's requests time out.
  for (const library of chosen) {
    for (const idempotent of library.plain === null ? [true] : [true, false]) {
      const producer = new Producer(cluster, agents.use(await startAgent(library)))
      await producer.open(idempotent)
      opened.push({ library, idempotent, producer })
    }
  }
  const runs = opened.map(async ({ library, idempotent, producer }) => {
    const name = `${library.client}${idempotent ? ', idempotent' : ''}`
    try {
      const happened = await script(producer, new Prng(crc32(`${TEST_SEED} ${t.name} ${name}`)))
      await producer.waitFor(() => producer.pendingCount === 0, 2 * requestTimeoutMs)
      const histories = await producer.finish()
      const findings = histories.flatMap(judge)
      const outcomes = [...producer.errors].map(([key, error]) =>
        error === null ? 'confirmed' : producer.notStored.has(key) ? 'not stored' : 'failed',
      )
      const results = tally([...outcomes, ...findings.map(({ cause }) => cause)])
      t.diagnostic(`${name}: ${results}, ${producer.pendingCount} pending; after ${tally(happened)}`)
      const allowed = causesWithKafka(library, idempotent, histories)
      const unexpected = findings.find(({ cause }) => !allowed.includes(cause))
      return unexpected === undefined ? [] : [`${name}: ${describe(unexpected, histories)}`]
    } catch (error) {
      return [`${name}: ${(error as Error).stack}`]
    }
  })
  const failures = (await Promise.all(runs)).flat()
  assert.ok(failures.length === 0, failures.join('\n'))
}

async function startAgent({ folder, client }: Library): Promise<Agent> {
  const { language, folders } = await loadLanguage(folder)
  const program = language.agents(folders).find(each => each.client === client)!
  return await Agent.start(program, folders.source, cluster.bootstrap)
}

function tally(words: readonly string[]): string {
  return [...Map.groupBy(words, word => word)].map(([word, { length }]) => `${length} ${word}`).join(', ')
}

function describe({ key, cause }: Finding, histories: readonly History[]): string {
  const batches = histories
    .flatMap(({ attempts, log }) => [...attempts, ...log])
    .filter(({ keys }) => keys.includes(key))
  const lines = batches.map(({ keys, ...batch }) => JSON.stringify({ count: keys.length, ...batch }))
  return [`record ${key} was ${cause}. Its attempts and stored batches:`, ...lines].join('\n  ')
}
