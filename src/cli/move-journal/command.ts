/** `tidelog move-journal`: moves a stopped node's journal to a separate disk, or back. */
import type { Command } from 'commander'
import { verb } from '../terminal/options.ts'

export function define(program: Command): void {
  verb(program, 'move-journal', 'Move a stopped node’s journal to another disk, or back.')
    .option('-D, --data-dir <DIR>', 'the node’s data directory', './data')
    .requiredOption('--to <DIR>', 'the new journal directory; the data directory moves it back')
    .action(async flags => (await import('./run.ts')).moveJournals(flags))
}
