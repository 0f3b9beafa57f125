/**
 * The memory of an idle transactional id, and of an empty group of each kind with one offset.
 *
 *     node bench/idle-entries.ts [--count N] [--against DIR]
 *
 * It is the growth of the heap when a second broker loads what the first has stored, divided by the entries. Both use
 * one engine on a memory disk, so that the caches of the log, which have their own budget, do not count.
 */
import assert from 'node:assert/strict'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { answerTo } from '../src/broker/testing/group-client.ts'
import type * as Brokers from '../src/broker/testing/test-broker.ts'
import { apis } from '../src/wire/api-keys.ts'
import { type IdleKind, idleEntries, topic } from '../test/support/idle-entries.ts'
import { printMachine } from './machine.ts'

const { values } = parseArgs({ options: { count: { type: 'string', default: '10000' }, against: { type: 'string' } } })
const count = Number(values.count)
const atOnce = 1_000
const waitMs = 60_000
/** Few partitions, so that their fixed memory hardly counts. */
const configs = { 'offsets.topic.num.partitions': '3', 'transaction.state.log.num.partitions': '3' }
setFlagsFromString('--expose-gc')
// Otherwise the heap shrinks between two samples by code that is no longer used.
setFlagsFromString('--no-flush-bytecode')
const collect: () => void = runInNewContext('gc')
/** No broker is collected between two samples. */
const held: Brokers.TestBroker[] = []

function heapBytes(): number {
  collect()
  collect()
  return process.memoryUsage().heapUsed
}

async function countListed(node: Brokers.TestBroker): Promise<number> {
  const { groups } = await node.ask(apis.listGroups, 5, {})
  const ids = await node.ask(apis.listTransactions, 0, { stateFilters: [], producerIdFilters: [] })
  return groups.length + ids.transactionStates.length
}

async function bytesOfOne(checkout: string, kind: IdleKind): Promise<number> {
  const { testBroker, restarted }: typeof Brokers = await import(join(checkout, 'src/broker/testing/test-broker.ts'))
  const first = await testBroker(configs)
  await first.storage.add(topic)
  for (let from = 0; from < count; from += atOnce) {
    const length = Math.min(atOnce, count - from)
    const making = Array.from({ length }, (_, i) => idleEntries[kind]({ call: first.ask }, from + i))
    assert.ok((await answerTo(first, Promise.all(making), waitMs)).every(({ errorCode }) => errorCode === 0))
  }
  await answerTo(first, first.broker.close(), waitMs)
  await first.clock.run(waitMs)
  held.splice(0, held.length, first)
  const before = heapBytes()
  const second = restarted(first)
  held.push(second)
  assert.equal(await answerTo(second, countListed(second), waitMs), count)
  return Math.round((heapBytes() - before) / count)
}

printMachine()
for (const checkout of [join(import.meta.dirname, '..'), ...(values.against ? [resolve(values.against)] : [])]) {
  console.log(checkout)
  for (const kind of Object.keys(idleEntries) as IdleKind[])
    console.log(`  ${kind.padEnd(10)}${await bytesOfOne(checkout, kind)} B`)
}
