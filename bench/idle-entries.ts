/**
 * The memory of an idle transactional id, and of an empty group of each kind with one offset.
 *
 *     node bench/idle-entries.ts [--count N] [--against DIR]
 *
 * It is the growth of a restarted broker's heap after a garbage collection, divided by the entries that were added.
 */
import assert from 'node:assert/strict'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { apis } from '../src/wire/api-keys.ts'
import { type IdleKind, idleEntries, makeIdleEntries, topic } from '../test/support/idle-entries.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { eventually } from '../test/support/waiting.ts'
import { printMachine } from './machine.ts'

const { values } = parseArgs({ options: { count: { type: 'string', default: '20000' }, against: { type: 'string' } } })
const count = Number(values.count)
/** Enough for every partition to have a log, and for the compiler to have done its work. */
const firstCount = 2_000
const waitMs = 120_000
const reporter = `process.on('SIGURG', () => { gc(); gc(); console.error('heap=' + process.memoryUsage().heapUsed + ';') })`
const under = [process.execPath, '--expose-gc', '--import', `data:text/javascript,${reporter}`]

async function heapBytes(tidelog: Tidelog): Promise<number> {
  await using client = await KafkaClient.connect(tidelog.port)
  await eventually(waitMs, 'the load', async () => {
    const groups = await client.call(apis.listGroups, 5, { statesFilter: ['Stable'] })
    const ids = await client.call(apis.listTransactions, 0, { stateFilters: ['Ongoing'], producerIdFilters: [] })
    return groups.errorCode === 0 && ids.errorCode === 0
  })
  process.kill(tidelog.pid, 'SIGURG')
  return Number(await eventually(waitMs, 'the size of the heap', () => /heap=(\d+);/.exec(tidelog.stderr)?.[1]))
}

async function bytesOfOne(checkout: string, kind: IdleKind): Promise<number> {
  await using dir = await tempDir()
  const options = { dataDir: dir.path, program: join(checkout, 'bin', 'tidelog.cjs'), under }
  const heapAfter = async (from: number, to: number) => {
    await using filled = await Tidelog.start(options)
    await using client = await KafkaClient.connect(filled.port)
    if (from === 0) await client.createTopic(topic)
    assert.equal((await makeIdleEntries(filled.port, kind, from, to)).error, 'NONE')
    await filled.stop()
    await using restarted = await Tidelog.start(options)
    return await heapBytes(restarted)
  }
  const before = await heapAfter(0, firstCount)
  return ((await heapAfter(firstCount, firstCount + count)) - before) / count
}

printMachine()
for (const checkout of [join(import.meta.dirname, '..'), ...(values.against ? [resolve(values.against)] : [])]) {
  console.log(checkout)
  for (const kind of Object.keys(idleEntries) as IdleKind[])
    console.log(`  ${kind.padEnd(10)}${Math.round(await bytesOfOne(checkout, kind))} B`)
}
