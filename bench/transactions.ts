/**
 * Transactions of 1, 10 and 1,000 records of 100 B over three partitions, one after the other, beside Apache Kafka in the same run.
 *
 *     node bench/transactions.ts [--rounds N] [--seconds N]
 *
 * Kafka runs as it is released, which acknowledges before anything is on the disk, and with `flush.messages=1` for the topic; its log of
 * transactions is not synced then either. Linux; needs a C compiler, librdkafka, Java 17 and Maven.
 */
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { asReleased, startApacheKafka } from '../conformance/apache-kafka/start.ts'
import { percentilesOf } from '../src/cli/bench/percentiles.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { compile } from './compile.ts'
import { median, printMachine } from './machine.ts'
import { whyNoKafka } from './systems/brokers.ts'

const partitions = 3
const valueBytes = 100
const sizes = [1, 10, 1000]
const clientMsMax = 120_000

interface Measured {
  readonly ms: number
  readonly takenMs: readonly number[]
}

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '3' }, seconds: { type: 'string', default: '3' } },
})
const rounds = Number(values.rounds)

process.exitCode = await main()

async function main(): Promise<number> {
  const why = whyNoKafka()
  if (why !== null) {
    console.error(why)
    return 2
  }
  printMachine()
  await using client = await compile('rdkafka-transactions', ['rdkafka'])
  if (client === null) return 2
  await using dir = await tempDir()
  const kafka = await startApacheKafka(asReleased)
  try {
    await using tidelog = await Tidelog.start({ dataDir: join(dir.path, 'data') })
    const brokers = [
      { name: 'tidelog', port: tidelog.port, configs: {} },
      { name: 'Kafka', port: kafka.port, configs: {} },
      { name: 'Kafka, `flush.messages=1`', port: kafka.port, configs: { 'flush.messages': '1' } },
    ]
    const figures = new Map<string, Measured[]>()
    // The first round warms up.
    for (let round = 0; round <= rounds; round++) {
      if (round === 1) figures.clear()
      for (const size of sizes) {
        for (const { name, port, configs } of brokers) {
          const topic = `transactions-${round}-${size}-${brokers.findIndex(each => each.name === name)}`
          await using admin = await KafkaClient.connect(port)
          await admin.createTopic(topic, partitions, configs)
          const measured = measure(client.path, port, topic, size)
          const key = `${size}|${name}`
          figures.set(key, [...(figures.get(key) ?? []), measured])
        }
      }
    }
    printTable(
      figures,
      brokers.map(({ name }) => name),
    )
  } finally {
    await kafka.stop()
  }
  return 0
}

function measure(program: string, port: number, topic: string, size: number): Measured {
  const args = [`127.0.0.1:${port}`, topic, partitions, valueBytes, values.seconds, size].map(String)
  const { stdout, stderr, status } = spawnSync(program, args, {
    encoding: 'utf8',
    timeout: clientMsMax,
    maxBuffer: 64 << 20,
  })
  if (status !== 0) throw new Error(`the producer ended with ${status}: ${stderr}`)
  return JSON.parse(stdout) as Measured
}

function printTable(figures: ReadonlyMap<string, readonly Measured[]>, names: readonly string[]): void {
  console.log(`\n| records | | ${names.join(' | ')} |\n|---|---|${'---|'.repeat(names.length)}`)
  for (const size of sizes) {
    const row = (what: string, figure: (measured: Measured) => number) => {
      const cells = names.map(name => median(figures.get(`${size}|${name}`)!.map(figure)).toFixed(1))
      console.log(`| ${size} | ${what} | ${cells.join(' | ')} |`)
    }
    row('transactions a second', ({ ms, takenMs }) => (takenMs.length / ms) * 1000)
    row('median, ms', ({ takenMs }) => percentilesOf(takenMs)!.p50)
    row('p99, ms', ({ takenMs }) => percentilesOf(takenMs)!.p99)
  }
}
