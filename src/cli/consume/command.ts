/** Defines the arguments and options of `tidelog consume`. The implementation is in `run.ts`. */
import { type Command, Option } from 'commander'
import { brokersOption, verb } from '../terminal/options.ts'
import { outputFormats } from '../terminal/output.ts'
import { parseOffsetSpec, parsePartitions, wholeNumber } from '../terminal/values.ts'

const help = `
Tokens of --format: %t topic, %p partition, %o offset, %k key, %s value, %h headers, %T timestamp (ms), %K and %S
lengths of key and value (-1 for null), %% a percent sign; \\n, \\t, \\r, \\0, \\\\, \\x00. No newline is added: end it with \\n.
Values of --offset: beginning, end, an offset, -N for the last N of each partition, @TIME (@2026-11-21T10:00:00Z,
@1700000000000, @-15m for 15 minutes ago).`

export function define(program: Command): void {
  verb(program, 'consume <TOPIC>', 'Print records, up to the current end of the topic.')
    .addOption(brokersOption())
    .option(
      '-o, --offset <PLACE>',
      'where to start (default: beginning; with --group: the committed offsets)',
      parseOffsetSpec,
    )
    .option('-p, --partition <LIST>', 'only these partitions: 0 or 0,2 or 0-3', parsePartitions)
    .option('-n, --count <N>', 'stop after this many records', wholeNumber(1))
    .option('-F, --follow', 'wait for new records at the end of the topic')
    .option('-g, --group <ID>', 'consume as a member of this group, and commit the offsets of printed records')
    .addOption(isolationOption())
    .option('-f, --format <TEXT>', 'how to print a record (default: the value and a newline)')
    .addOption(
      new Option('--output <FORMAT>', 'instead of --format: print each record as one line of JSON').choices(
        outputFormats,
      ),
    )
    .option('--decode', 'print keys and values that have a schema as JSON (default, except with --format)')
    .option('--no-decode', 'print their bytes')
    .option('--integer-keys', 'print keys of 2, 4 or 8 bytes as numbers, as Java’s serializers write them')
    .addHelpText('after', help)
    .action(async (topic, flags) => (await import('./run.ts')).consume(topic, flags))
}

function isolationOption(): Option {
  const about = 'uncommitted also prints open and aborted transactions (default: committed)'
  const option = new Option('--isolation <LEVEL>', about).choices(['committed', 'uncommitted'])
  const choose = option.parseArg!
  // Also accept the spelling of other tools, such as `read_committed`.
  return option.argParser((word, before) => choose(word.replace(/^read_/, ''), before))
}
