/** A transactional producer: what it commits is read, what it aborts is not, and of two with one id the older is fenced. */
import { setTimeout as sleep } from 'node:timers/promises'
import { transactionApis } from '../../src/wire/api-keys.ts'
import { acrossMoves, KafkaError, Unsupported } from '../harness/agent.ts'
import { holds, same } from '../harness/expect.ts'
import { type Scenario, type Stage, unique } from '../harness/stage.ts'
import { serves } from './served.ts'
import { committedValues } from './stored.ts'

const partitions = 3
const readMs = 10_000
const markedMs = 10_000
const fencedCodes = ['PRODUCER_FENCED', 'INVALID_PRODUCER_EPOCH']

export const transactions: Scenario = {
  name: 'transactions',
  about:
    'the client commits and aborts transactions over three partitions, also while the broker is killed. Consumers see only complete transactions. A second producer with the same transactional ID fences the first',
  limitMs: 90_000,
  async run(stage) {
    if (!(await serves(stage.broker, transactionApis.endTxn))) throw new Unsupported('the broker has no transactions')
    const agent = await stage.agent()
    const topic = await stage.topic('transactions', partitions)
    const transactionalId = unique('transactional')
    const records = (value: string) => Array.from({ length: partitions }, (_, partition) => ({ partition, value }))
    const write = (value: string, by = agent) => by.ask('writeInTransaction', { topic, records: records(value) })

    stage.at = 'a commit'
    await agent.ask('initTransactions', { transactionalId })
    await write('a')
    await seen(stage, topic, [])
    await stage.step('read_uncommitted', async () => {
      same('what is open', await readBy(stage, topic, 'read_uncommitted', 1), ['a'])
    })
    await agent.ask('endTransaction', { commit: true })
    await seen(stage, topic, ['a'])

    stage.at = 'an abort'
    await write('b')
    await agent.ask('endTransaction', { commit: false })
    await write('c')
    await agent.ask('endTransaction', { commit: true })
    await seen(stage, topic, ['a', 'c'])
    await stage.step('read_committed', async () => {
      same('what is committed', await readBy(stage, topic, 'read_committed', 2), ['a', 'c'])
    })

    if (stage.broker.restart !== null) {
      stage.at = 'a restart within a transaction'
      await write('d')
      await stage.broker.restart()
      for (const part of stage.callsAcrossKill(records('e'))) {
        await acrossMoves(() => agent.ask('writeInTransaction', { topic, records: part }))
      }
      await acrossMoves(() => agent.ask('endTransaction', { commit: true }))
      await seen(stage, topic, ['a', 'c', 'd', 'e'])
    }
    const before = await committedValues(stage.broker, topic, 0)

    stage.at = 'a second producer with the same id'
    await write('zombie')
    const successor = await stage.another()
    await successor.ask('initTransactions', { transactionalId })
    await write('f', successor)
    const late = await agent.ask('endTransaction', { commit: true }).then(
      () => 'nothing',
      (error: unknown) => (error instanceof KafkaError ? error.code : Promise.reject(error)),
    )
    holds(fencedCodes.includes(late), `the first producer is told ${late} when it commits`)
    await successor.ask('endTransaction', { commit: true })
    await seen(stage, topic, [...before, 'f'])
  },
}

/** Coordinators answer before the last partition knows that a transaction has ended. */
async function seen({ broker }: Stage, topic: string, values: readonly string[]): Promise<void> {
  for (let partition = 0; partition < partitions; partition++) {
    const untilMs = performance.now() + markedMs
    let found = await committedValues(broker, topic, partition)
    while (found.length < values.length && performance.now() < untilMs) {
      await sleep(25)
      found = await committedValues(broker, topic, partition)
    }
    same(`what is committed in partition ${partition}`, found, values)
  }
}

async function readBy(
  stage: Stage,
  topic: string,
  isolation: 'read_committed' | 'read_uncommitted',
  count: number,
): Promise<(string | null)[]> {
  const reader = await stage.agent()
  const asked = { topic, partition: 0, from: 0, count, timeoutMs: readMs, isolation }
  return (await reader.ask('consume', asked)).records.map(({ value }) => value)
}
