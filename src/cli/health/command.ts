/**
 * `tidelog health`: checks whether a broker is ready for clients. `--wait` polls until it is ready or the time is up.
 * Meant for a container's health check, or a script that has just started the broker.
 */
import type { Command } from 'commander'
import { brokersOption, httpOption, outputOption, verb } from '../terminal/options.ts'
import { parseDuration } from '../terminal/values.ts'

export function define(program: Command): void {
  verb(program, 'health', 'Check whether a broker is ready (tidelog only); exit code 6 if it is not.')
    .addOption(brokersOption())
    .addOption(outputOption())
    .addOption(httpOption())
    .option('--wait <DURATION>', 'wait up to this long for the broker to be ready: 30s', parseDuration)
    .option('--allow-hung-disk', 'exit with 0 while a disk hangs, which a restart would not cure')
    .action(async flags => (await import('./run.ts')).checkHealth(flags))
}
