/** Defines the options of `tidelog bench`. `run.ts` implements it. */
import { Argument, type Command, Option } from 'commander'
import { brokersOption, outputOption, verb } from '../terminal/options.ts'
import { bytesUpTo, collect, parseDuration, parsePair, wholeNumber } from '../terminal/values.ts'

const help = `
producer sends --records as fast as the broker acknowledges them. consumer reads them back. latency sends --rate records
per second for --duration, and measures each from its scheduled send time until it is consumed.
The client is one process: if it is the bottleneck, the results describe the client, not the broker.
Without --topic, the command creates a topic and deletes it at the end.`

export function define(program: Command): void {
  verb(program, 'bench', 'Benchmark tidelog or any other Kafka-compatible broker.')
    .addArgument(
      new Argument('[PARTS...]', 'what to measure (default: all)').choices(['producer', 'consumer', 'latency']),
    )
    .addOption(brokersOption())
    .addOption(outputOption())
    .option('--topic <NAME>', 'use this topic, and keep the records sent to it')
    .option('--partitions <N>', 'partitions of the created topic', wholeNumber(1, 1000), 1)
    .option('--replication-factor <N>', 'replication factor of the created topic', wholeNumber(1, 100))
    .option('--config <NAME=VALUE>', 'a config of the created topic; may be repeated', collect(parsePair))
    .option('--records <N>', 'number of records to send', wholeNumber(1, 100_000_000), 100_000)
    .option('--size <BYTES>', 'size of each value: 100, 1KiB', bytesUpTo(64 << 20, '64 MiB'), 100)
    .option('--batch-records <N>', 'records per request', wholeNumber(1, 10_000), 500)
    .option('--in-flight <N>', 'maximum number of requests in flight', wholeNumber(1, 100), 5)
    .addOption(
      new Option('-a, --acks <ACKS>', 'acknowledgements required for a write').choices(['all', '1']).default('all'),
    )
    .addOption(
      new Option('-z, --compression <CODEC>', 'compression codec for batches')
        .choices(['none', 'gzip', 'snappy', 'lz4', 'zstd'])
        .default('none'),
    )
    .option('--rate <N>', 'records per second in the latency test', wholeNumber(1, 10_000), 200)
    .option('--duration <DURATION>', 'duration of the latency test', parseDuration, 5_000)
    .addHelpText('after', help)
    .action(async (parts, flags) => (await import('./run.ts')).bench(parts, flags))
}
