/**
 * `npm run conformance [-- LANGUAGE… options]`: client libraries of several languages against a broker, and a table of what works.
 * Exit code 0 when nothing differs but what `expected.ts` explains, 1 when something does, 2 for words it does not know.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Command, CommanderError, InvalidArgumentError, Option } from 'commander'
import { root } from '../test/support/source.ts'
import { runBatches } from './harness/batches.ts'
import { type Broker, runningBroker, startKafka, startTidelog, startTidelogCluster } from './harness/broker.ts'
import { isOnlyByName, languageFolders } from './harness/prepare.ts'
import { differencesOf, markdownOf, withTable } from './harness/table.ts'

interface Flags {
  readonly against?: string
  readonly kafka?: '3.6' | '4.4'
  readonly cluster?: true
  readonly stateless?: true
  readonly oneAddress?: true
  readonly out?: string
  readonly readme?: true
  readonly within?: number
  readonly only: readonly string[]
  readonly client: readonly string[]
  readonly rebalances: number
}

/** The other folders have programs with checks of their own, and no client for the scenarios. */
const clientLanguages = ['javascript', 'c', 'go', 'java', 'python']

const say = (line: string) => process.stderr.write(`${line}\n`)

function readWords(): { folders: readonly string[]; flags: Flags } {
  const known = languageFolders()
  const positive = (text: string) => {
    const value = Number(text)
    if (!(value > 0)) throw new InvalidArgumentError('It must be a number above 0.')
    return value
  }
  const command = new Command('conformance')
    .description('Runs client libraries against a broker and prints what works.')
    .argument('[languages...]', `of ${known.join(', ')}; all where none is given, but connect and spring`)
    .option('--against <host:port>', 'a broker that runs already; nothing is restarted')
    .addOption(
      new Option('--kafka [release]', 'against Apache Kafka, started from its artifacts')
        .choices(['3.6', '4.4'])
        .preset('4.4'),
    )
    .option('--cluster', 'against three nodes of tidelog, of which one is restarted now and then')
    .option('--stateless', 'against three stateless nodes, which lose their directories; one client of each language')
    .option('--one-address', 'against three nodes behind a load balancer; every scenario but those of share groups')
    .option('--out <file>', 'write the table there, too')
    .option('--readme', 'write the results into conformance/RESULTS.md')
    .option(
      '--within <minutes>',
      'leave out languages that no longer fit; those that run everywhere always do',
      positive,
    )
    .option('--only <part...>', 'only scenarios with this in their name', [])
    .option('--client <name...>', 'only these clients of the languages', [])
    .option('--rebalances <count>', 'of the mixed group', positive, 20)
    .exitOverride()
    .parse()
  const strange = command.args.filter(name => !known.includes(name))
  if (strange.length > 0)
    command.error(`error: there is no language ${strange.join(', ')}; there are ${known.join(', ')}`)
  const flags = command.opts<Flags>()
  const usual = flags.stateless || flags.oneAddress ? clientLanguages : known.filter(name => !isOnlyByName(name))
  // The pages have a row for Spring Kafka.
  const unnamed = flags.readme ? [...usual, 'spring'] : usual
  return { folders: command.args.length > 0 ? command.args : unnamed, flags }
}

async function startBroker({ against, kafka, cluster, stateless, oneAddress }: Flags): Promise<Broker> {
  if (against !== undefined) return runningBroker(against)
  if (cluster || stateless || oneAddress)
    return await startTidelogCluster({ isStateless: stateless === true, hasOneAddress: oneAddress === true })
  return kafka ? await startKafka(kafka) : await startTidelog()
}

async function main(): Promise<number> {
  const { folders, flags } = readWords()
  await using broker = await startBroker(flags)
  say(`against ${broker.title}`)
  const results = await runBatches({
    broker,
    another:
      flags.against === undefined && flags.kafka === undefined && flags.cluster === undefined
        ? () => startBroker(flags)
        : null,
    names: folders,
    withinMs: flags.within === undefined ? null : flags.within * 60_000,
    only: flags.only,
    isComplete: flags.readme === true || flags.oneAddress === true,
    clients: flags.client,
    isOnePerLanguage: flags.stateless === true,
    rebalances: flags.rebalances,
    say,
  })
  const table = markdownOf(results)
  process.stdout.write(`\n${table}`)
  if (flags.out !== undefined) writeFileSync(flags.out, table)
  if (flags.readme) {
    const page = join(root, 'conformance/RESULTS.md')
    writeFileSync(page, withTable(readFileSync(page, 'utf8'), table))
  }
  const differences = differencesOf(results)
  for (const difference of differences) say(`\nDIFFERS: ${difference}`)
  return differences.length === 0 ? 0 : 1
}

// Agents are groups of processes of their own, which nobody else ends.
for (const signal of ['SIGTERM', 'SIGINT'] as const) process.on(signal, () => process.exit(1))

try {
  process.exitCode = await main()
} catch (error) {
  if (!(error instanceof CommanderError)) throw error
  process.exitCode = error.exitCode === 0 ? 0 : 2
}
