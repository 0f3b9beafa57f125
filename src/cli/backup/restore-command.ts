/** Defines the options of `tidelog restore`. `restore-run.ts` implements it. */
import type { Command } from 'commander'
import { outputOption, verb } from '../terminal/options.ts'
import { wholeNumber } from '../terminal/values.ts'

const help = `
DIR is one backup, or a directory of backups, in which case the newest sound one is used. Every file is verified.
If the directory has several clusters, or backups that differ in their nodes, the command asks for a name.
Give --data-dir for the backup of a data directory, and --store for that of an object store.
Of a set, --node-id restores one node's part.
No broker is needed; start one afterwards. Records written after the backup are not restored.`

export function define(program: Command): void {
  verb(program, 'restore <DIR>', 'Restore a backup into an empty data directory or object store.')
    .option('-D, --data-dir <DIR>', 'the data directory to restore into; it must be empty or not exist')
    .option('--store <URL>', 'the bucket, prefix or folder to restore into; it must be empty')
    .option('--node-id <ID>', 'the node whose part of a set is restored', wholeNumber(0))
    .option('--all-nodes', 'confirm that the whole cluster is lost, and that every node is restored from its backup')
    .addOption(outputOption())
    .addHelpText('after', help)
    .action(async (folder, flags) => (await import('./restore-run.ts')).restore(folder, flags))
}
