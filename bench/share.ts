/**
 * What Java's share consumer costs the broker, beside Apache Kafka: CPU time per record with 500 records in a fetch and with one, how many
 * records pass one that is held, and the time to a new group's first record.
 *
 *     node bench/share.ts [tidelog] [kafka] [--rounds 3] [--scale 1]
 *
 * `--scale` multiplies the numbers of records. Needs Linux, Java 17 and Maven.
 */
import { parseArgs } from 'node:util'
import { asReleased, startApacheKafka } from '../conformance/apache-kafka/start.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { JavaProgram } from './java-load.ts'
import { printMachine } from './machine.ts'
import { cpuMs, exactCpuMs } from './process.ts'
import { type Broker, createTopic } from './systems/brokers.ts'
import { type Cell, columns, Figures, inDigits, tableOf } from './table/figures.ts'
import { tellTable } from './table/programs.ts'

const { values, positionals } = parseArgs({
  options: { rounds: { type: 'string', default: '3' }, scale: { type: 'string', default: '1' } },
  allowPositionals: true,
})

/** A broker that has just started spends most of its time in its compiler. */
const warmUpRounds = 2
const rounds = warmUpRounds + Number(values.rounds)
/** In each round. */
const manyRecords = Math.ceil(200_000 * Number(values.scale))
const singleRecords = Math.ceil(1000 * Number(values.scale))
const heldRecords = 10_000

const rows = {
  consume: 'plain consumer',
  'consume-small': 'plain consumer, 64 KiB a fetch',
  share: 'share consumer, 500 a fetch',
  'produce-one': 'producer, one a request',
  'share-one': 'share consumer, one a fetch',
}
const cpuRow = (command: keyof typeof rows) => `${rows[command]}: CPU µs per record`
const bytesRow = `${rows['share-one']}: bytes sent per record`
const passedRow = 'records of 10,000 that pass a held one'

interface Totals {
  readonly records: number
  readonly bytes: number
  readonly requests: number
}

async function measure(java: JavaProgram, broker: Broker, figures: Figures): Promise<void> {
  const { column, port, pid } = broker
  // Threads of a JVM end, and the exact count would lose their time.
  const cpuOf = column === columns.tidelog ? exactCpuMs : cpuMs
  const send = (command: string, ...words: (string | number)[]) =>
    java.send([command, `127.0.0.1:${port}`, ...words].join(' '))
  const fill = async (topic: string, records: number) => {
    await createTopic(broker, topic, 1)
    send('fill', topic, records)
    await java.line()
  }
  const inRounds = async (command: keyof typeof rows, topic: string, count: number) => {
    send(command, topic, count, rounds)
    const sample = async () => ({
      ...(JSON.parse(await java.line()) as Totals),
      cpu: cpuOf(pid),
      ms: performance.now(),
    })
    let before = await sample()
    for (let round = 2; round <= rounds; round++) {
      const now = await sample()
      const each = (part: keyof typeof now) => (now[part] - before[part]) / (now.records - before.records)
      if (round > warmUpRounds) {
        figures.note(cpuRow(command), column, each('cpu') * 1000)
        if (command.startsWith('share'))
          tellTable(command === 'share' ? 'shareMany' : 'shareOne', column, each('cpu') * 1000)
        if (command.startsWith('share')) figures.note(`${rows[command]}: records/s`, column, 1000 / each('ms'))
        if (command === 'share') figures.note(`${rows.share}: records per request`, column, 1 / each('requests'))
        if (command === 'share-one') figures.note(bytesRow, column, each('bytes'))
      }
      before = now
    }
  }

  await fill('many', manyRecords * rounds)
  await createTopic(broker, 'single', 1)
  // The steps with many requests come first, and warm the broker up for the others.
  await inRounds('produce-one', 'single', singleRecords)
  await inRounds('share-one', 'many', singleRecords)
  await inRounds('share', 'many', manyRecords)
  await inRounds('consume-small', 'many', manyRecords)
  await inRounds('consume', 'many', manyRecords)

  await fill('held', heldRecords)
  send('hold', 'held', heldRecords)
  const { passed, firstMs } = JSON.parse(await java.line())
  figures.note(passedRow, column, passed)
  figures.note("ms to a new group's first record", column, firstMs)
}

function goals(figures: Figures): string {
  const ours = (row: string): Cell => [row, columns.tidelog]
  const many = ours(cpuRow('share'))
  const one = ours(cpuRow('share-one'))
  const all = [
    ["500 a fetch: CPU, of Kafka's", 0.5, figures.ratio(many, [cpuRow('share'), columns.kafka])],
    ['500 a fetch: CPU, of a plain consumer', 3, figures.ratio(many, ours(cpuRow('consume')))],
    ['one a fetch: CPU, of producing one', 2, figures.ratio(one, ours(cpuRow('produce-one')))],
    ['one a fetch: bytes sent', 400, figures.median(ours(bytesRow))],
  ] as const
  const lines = all.flatMap(([name, most, found]) =>
    found === null ? [] : [[name, `≤ ${most}`, inDigits(found), found <= most ? 'yes' : 'no']],
  )
  return tableOf(['tidelog', 'goal', 'found', 'met'], lines)
}

const isAsked = (name: string) => positionals.length === 0 || positionals.includes(name)

printMachine()
const figures = new Figures()
await using java = await JavaProgram.start('Share', [])
if (isAsked('tidelog')) {
  await using dir = await tempDir()
  await using tidelog = await Tidelog.start({ dataDir: dir.path })
  const { port, pid, dataDir } = tidelog
  await measure(java, { column: columns.tidelog, port, pid, dataDir, topicConfigs: {} }, figures)
}
if (isAsked('kafka')) {
  const kafka = await startApacheKafka(asReleased)
  console.log(`Apache Kafka ${kafka.version}`)
  const { port, pid, dataDir } = kafka
  await measure(java, { column: columns.kafka, port, pid, dataDir, topicConfigs: {} }, figures).finally(kafka.stop)
}
console.log(`\n${figures}\n\n${goals(figures)}`)
