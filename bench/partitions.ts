/**
 * What many partitions cost: creating them, the same load spread over few and over all of them, evenly and mostly to one in a hundred, memory,
 * and a start after a kill.
 *
 *     node bench/partitions.ts [--partitions 10,10000] [--rate RECORDS] [--seconds N] [--against PROGRAM]
 *
 * `--against`: `bin/tidelog` of another checkout, in turns with this one.
 */
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { residentBytes } from '../test/support/resident-memory.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { printMachine } from './machine.ts'
import { describeLatency } from './pace.ts'
import { createPartitions, loadPartitions } from './systems/many-partitions.ts'

/** One partition in so many takes most of a skewed load. */
const hotShare = 100

const { values } = parseArgs({
  options: {
    partitions: { type: 'string', default: '10,10000' },
    rate: { type: 'string', default: '2000' },
    seconds: { type: 'string', default: '10' },
    against: { type: 'string' },
  },
})
const pace = { rate: Number(values.rate), seconds: Number(values.seconds) }

printMachine()
for (const partitions of values.partitions.split(',').map(Number)) {
  for (const program of [undefined, ...(values.against === undefined ? [] : [values.against])]) {
    console.log(`\n${partitions} partitions${program === undefined ? '' : `, ${program}`}`)
    await measure(partitions, program)
  }
}

async function measure(partitions: number, program: string | undefined): Promise<void> {
  await using dir = await tempDir()
  const options = { dataDir: join(dir.path, 'data'), ...(program === undefined ? {} : { program }) }
  {
    await using tidelog = await Tidelog.start(options)
    await using client = await KafkaClient.connect(tidelog.port)
    const beganMs = performance.now()
    await createPartitions(client, partitions)
    console.log(`created in        ${((performance.now() - beganMs) / 1000).toFixed(2)} s`)
    const load = async (name: string, place: (record: number) => number) => {
      const { samples, cpuMsPerSecond } = await loadPartitions(tidelog, client, pace, place)
      console.log(`${name}            ${describeLatency(samples)}  (ms), CPU ${cpuMsPerSecond.toFixed(0)} ms a second`)
    }
    await load('evenly', i => i % partitions)
    const hot = Math.ceil(partitions / hotShare)
    await load('skewed', i => (i % 10 === 0 ? i % partitions : (i * 7) % hot))
    console.log(`resident          ${(residentBytes(tidelog.pid) / 2 ** 20).toFixed(0)} MiB`)
    await tidelog.kill()
  }
  const beganMs = performance.now()
  await using again = await Tidelog.start(options)
  console.log(`ready after kill  ${((performance.now() - beganMs) / 1000).toFixed(2)} s`)
  console.log(`resident          ${(residentBytes(again.pid) / 2 ** 20).toFixed(0)} MiB`)
}
