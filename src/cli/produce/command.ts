/** Defines the arguments and options of `tidelog produce`. The implementation is in `run.ts`. */
import { type Command, Option } from 'commander'
import { brokersOption, verb } from '../terminal/options.ts'
import { collect, parseDuration, parsePair, wholeNumber } from '../terminal/values.ts'

const help = `
Each line of the files, or of standard input, becomes one record. With --value, that text is sent instead, --count times.
The value, key and headers may then contain {{.Count}}, {{.TimeStamp}}, {{.Unix}}, {{.UnixMs}}, {{.ID}} and
{{Random 10 20}}.`

export function define(program: Command): void {
  verb(program, 'produce <TOPIC> [FILES...]', 'Send lines as records.')
    .addOption(brokersOption())
    .option('-K, --key-separator <TEXT>', 'split each line into key and value at this separator; \\t is a tab')
    .option('--raw', 'send the bytes between newlines as they are, carriage returns included')
    .addOption(
      new Option('--input <FORMAT>', 'each line is a record as consume --output json prints it').choices(['json']),
    )
    .option('--keep-partitions-and-timestamps', 'with --input json: keep those of the records too')
    .option('--schema <SUBJECT>', 'each value is JSON; encode it with the latest schema of this subject')
    .option('--message <NAME>', 'with a Protobuf schema: the top-level message (default: the first)')
    .option('-k, --key <TEXT>', 'the key of all records')
    .option('-H, --header <NAME=VALUE>', 'a header for all records; may be repeated', collect(parsePair))
    .option('-v, --value <TEXT>', 'send this value instead of lines')
    .option('--count <N>', 'how many times to send --value', wholeNumber(1))
    .option('-Z, --tombstones', 'send an empty value as null (a tombstone), and an empty key as null')
    .option(
      '-p, --partition <N>',
      'send to this partition (default: by key hash, like the Java client)',
      wholeNumber(0),
    )
    .addOption(
      new Option('-a, --acks <ACKS>', 'acknowledgements required for a write')
        .choices(['all', '1', '0'])
        .default('all'),
    )
    .addOption(
      new Option('-z, --compression <CODEC>', 'compression codec for batches')
        .choices(['none', 'gzip', 'snappy', 'lz4', 'zstd'])
        .default('none'),
    )
    .addOption(
      new Option('--delivery-timeout <DURATION>', 'how long a batch is retried before the command fails')
        .argParser(parseDuration)
        .default(120_000, '2m'),
    )
    .option('--create', 'create the topic with the broker’s defaults if it does not exist')
    .option('-q, --quiet', 'do not print the summary of acknowledged records')
    .addHelpText('after', help)
    .action(async (topic, files, flags) => (await import('./run.ts')).produce(topic, files, flags))
}
