/** What transactional producers are answered, against what Apache Kafka answered: `conformance/apache-kafka/transactions`. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { printScript } from '../../conformance/apache-kafka/group-script.ts'
import { recordedScripts, scriptKinds } from '../../conformance/apache-kafka/language.ts'
import { type PutForward, playTransactions } from '../../conformance/apache-kafka/transaction-script.ts'
import { serves } from '../../conformance/scenarios/served.ts'
import { ropeOf } from '../../src/base/rope.ts'
import { encodeTransactionRecord } from '../../src/coordinator/transactions/transactions-format.ts'
import { startBroker } from '../../src/embed/broker.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../src/wire/record-batch.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

const scripts = scriptKinds.find(({ name }) => name === 'transactions')!

describe('transaction scripts get the responses recorded from Apache Kafka', { concurrency: true }, () => {
  let dir: TempDir
  let tidelog: Tidelog
  let hasTransactions = false

  before(async () => {
    dir = await tempDir()
    tidelog = await Tidelog.start({ dataDir: dir.path })
    hasTransactions = await serves({ host: '127.0.0.1', port: tidelog.port }, scripts.api)
  })
  after(async () => {
    await tidelog[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
  })

  let names = 0
  for (const { name, blocks } of recordedScripts(scripts)) {
    it(name, async test => {
      if (!hasTransactions) return test.skip('there are no transactions yet')
      const unique = (part: string) => `${part}-${++names}`
      const played = await playTransactions(blocks, { host: '127.0.0.1', port: tidelog.port, unique })
      assert.equal(printScript(played), printScript(blocks))
    })
  }
})

/** Where a client sees another answer, and why that is as good. */
const elsewhere: ReadonlyMap<string, string> = new Map([
  // Who meets the end of a transaction waits here, and asks again there, which takes another epoch.
  ['C init: id 2, epoch 1', 'C init: id 2, epoch 0'],
  ['C state: Empty, id 2, epoch 1, 60000 ms', 'C state: Empty, id 2, epoch 0, 60000 ms'],
  // The coordinator is asked before the partition, and knows the id no more. Both end the producer.
  ['B write: INVALID_PRODUCER_EPOCH', 'B write: INVALID_PRODUCER_ID_MAPPING'],
])

it('an exhausted producer epoch leads to a new producer id, as in Apache Kafka', async () => {
  await using broker = await startBroker({ configs: { 'transaction.state.log.num.partitions': 1 } })
  const [host = '', port] = broker.bootstrap.split(':')
  const putForward: PutForward = async (transactionalId, producerId, producerEpoch) => {
    const at = { producerId, producerEpoch, state: 'Empty', previousProducerId: -1, nextProducerId: -1 } as const
    const times = { timeoutMs: 60_000, startMs: -1, updatedMs: Date.now() }
    const value = { ...at, ...times, formerEpoch: -1, partitions: new Map(), version: 2 }
    const bytes = buildBatch([encodeTransactionRecord({ transactionalId, value })], { baseTimestamp: Date.now() })
    const [partition] = broker.engine.topicByName('__transaction_state')!.partitions
    const batch = { header: readBatchHeader(bytes)!, bytes: ropeOf(bytes) }
    assert.equal((await partition!.append(batch, -1)).error, 'NONE')
    // Coordinators read their log when they begin.
    await broker.reset(await broker.snapshot())
  }
  const [script] = recordedScripts(scriptKinds.find(({ name }) => name === 'epochs')!)
  let names = 0
  const unique = (part: string) => `${part}-${++names}`
  const played = await playTransactions(script!.blocks, { host, port: Number(port), unique, putForward })
  const expected = script!.blocks.map(({ lines, answers }) => {
    return { lines, answers: answers.map(answer => elsewhere.get(answer) ?? answer) }
  })
  assert.equal(printScript(played), printScript(expected))
})
