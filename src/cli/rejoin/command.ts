/**
 * `tidelog rejoin`: lets a node join again, as if with a new disk, after the cluster has refused its data directory.
 */
import type { Command } from 'commander'
import { verb } from '../terminal/options.ts'
import { wholeNumber } from '../terminal/values.ts'

const help = `
The directory keeps its records, and loses its vote. At its next start the node copies what it lacks from the other nodes,
and the cluster takes back the records that only this directory has. Newer records are never overwritten.`

export function define(program: Command): void {
  verb(program, 'rejoin', 'Let a data directory that the cluster refuses join again.')
    .option('-D, --data-dir <DIR>', 'the data directory of the stopped node', './data')
    .option('--node-id <ID>', 'join under an unused id, as another directory has the old one', wholeNumber(0))
    .option('--last', 'all other data directories are lost: go on from this one, as from a backup')
    .addHelpText('after', help)
    .action(async flags => (await import('./run.ts')).rejoinDirectory(flags))
}
