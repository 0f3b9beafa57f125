/**
 * What producers notice of a backup: single records at a steady rate, in turns while `tidelog backup` copies what was produced before, and
 * without it. Each backup is a whole one, in a folder of its own.
 *
 *     node bench/backup.ts [--megabytes N] [--rate N] [--times N]
 *
 * Needs a C compiler and librdkafka.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { Cli } from '../test/support/cli.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { printMachine, watchIdle } from './machine.ts'
import { buildPaced, describeLatency, type Paced, produceBeside, type Sample } from './pace.ts'
import { buildClient } from './rdkafka.ts'

const valueBytes = 100
/** What was written before keeps a disk busy for so long. */
const calmMs = 8_000
const secondsWithout = 5

const { values } = parseArgs({
  options: {
    megabytes: { type: 'string', default: '600' },
    rate: { type: 'string', default: '1000' },
    times: { type: 'string', default: '3' },
  },
})

printMachine()
await using paced = await buildPaced()
if (paced !== null) await measure(paced)

async function measure(paced: Paced): Promise<void> {
  await using dir = await tempDir()
  await using tidelog = await Tidelog.start({ dataDir: join(dir.path, 'data'), set: { 'num.partitions': 6 } })
  {
    await using client = await KafkaClient.connect(tidelog.port)
    await client.createTopic('paced')
  }
  {
    await using producer = await buildClient('producer')
    producer?.run([tidelog.address, 'before', 6, 1000, 600, Number(values.megabytes) * 1000])
  }
  await sleep(calmMs)
  const produce = (seconds: number) =>
    paced.produce({ rate: Number(values.rate), seconds }, tidelog.port, 'paced', valueBytes)
  const without: Sample[] = []
  const beside: Sample[] = []
  const idleShare = watchIdle()
  for (let time = 0; time < Number(values.times); time++) {
    const before = await produce(secondsWithout)
    const beganMs = performance.now()
    const backup = new Cli(tidelog.address).text(['backup', join(dir.path, `backups-${time}`)])
    const { samples } = await produceBeside(produce, backup)
    console.log(`\na backup took ${((performance.now() - beganMs) / 1000).toFixed(0)} s`)
    console.log(`without  ${describeLatency(before)}  (ms)\nbeside   ${describeLatency(samples)}  (ms)`)
    without.push(...before)
    beside.push(...samples)
  }
  console.log(`\nCPUs idle for ${(idleShare() * 100).toFixed(0)} %`)
  console.log(`without  ${describeLatency(without)}  (ms)\nbeside   ${describeLatency(beside)}  (ms)`)
}
