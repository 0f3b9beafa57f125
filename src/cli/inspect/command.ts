/** Defines the arguments and options of `tidelog inspect`. The implementation is in `run.ts`. */
import type { Command } from 'commander'
import { outputOption, verb } from '../terminal/options.ts'
import { wholeNumber } from '../terminal/values.ts'

const help = `
The command reads the files of a data directory (journal/*.journal, topics/*/*.log and *.seal, metadata, checkpoint.*,
identity) and Kafka's own .log files. It needs no broker, never writes, and is safe on files that are being written.
If a file is corrupt, the exit code is 1 and each corrupt position is printed on standard error.

Of a set from tidelog backup, --check says whether it is complete: it has every node, every file verifies, and
each segment is in a node's part or in the object store. It lists that store with the credentials in its own environment.`

export function define(program: Command): void {
  verb(program, 'inspect <FILES...>', 'Dump and verify a file of a data directory.')
    .addOption(outputOption())
    .option(
      '--check',
      'only verify the file, including the records in its batches; for a directory, verify all its files',
    )
    .option('--store <URL>', 'with --check of a backup set: the object store, if not at the URL that the set names')
    .option('--records', 'for segments: also print the records')
    .option('-n, --count <N>', 'print at most this many entries', wholeNumber(0))
    .addHelpText('after', help)
    .action(async (files, flags) => (await import('./run.ts')).inspect(files, flags))
}
