/** Defines the options of `tidelog test-server`. The implementation is in `run.ts`. */
import type { Command } from 'commander'
import { verb } from '../terminal/options.ts'

const help = `
The first line of output is JSON with the addresses. Each line of input is a call in JSON, and gets one line in response.
The server ends when its input closes or its parent process ends. Its data is in memory.`

export function define(program: Command): void {
  verb(program, 'test-server', 'Run a broker for the tests of another program.')
    .option('--options <JSON>', 'the options of startBroker; with "brokers", those of startCluster')
    .addHelpText('after', help)
    .action(async flags => (await import('./run.ts')).serveTests(flags))
}
