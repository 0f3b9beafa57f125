/** Defines the options of `tidelog apply`. `run.ts` implements it. */
import { type Command, InvalidArgumentError } from 'commander'
import { brokersOption, outputOption, verb } from '../terminal/options.ts'
import { collect, parseDuration } from '../terminal/values.ts'
import { type Risk, risks } from './risks.ts'

export function define(program: Command): void {
  verb(
    program,
    'apply <FILE>',
    'Create and update the topics, users, ACLs and quotas of a YAML or JSON file; - is standard input.',
  )
    .option('--dry-run', 'check the file and show the difference, but change nothing')
    .option(
      '--allow <KINDS>',
      `permit changes that can lose records or lock clients out: ${risks.join(', ')}; may be repeated`,
      collect(parseRisks),
    )
    .option('--wait <DURATION>', 'keep trying for this long while the cluster starts or restarts: 5m', parseDuration)
    .addOption(brokersOption())
    .addOption(outputOption())
    .action(async (path, flags) => (await import('./run.ts')).applyFile(path, flags))
}

function parseRisks(text: string): Risk[] {
  return (text.match(/[^\s,]+/g) ?? []).map(word => {
    const risk = risks.find(each => each === word)
    if (risk === undefined) throw new InvalidArgumentError(`The kinds are ${risks.join(', ')}.`)
    return risk
  })
}
