/** The flags of `tidelog start`. They need the broker's settings and configs, which no other command should load. */
import { type Command, Option } from 'commander'
import { type OptionDefinition, optionList, settingsHelp } from '../../server/settings/settings.ts'
import { warnOfDroppedValues } from '../terminal/repeated-options.ts'
import { collect } from '../terminal/values.ts'

/** `start --help` shows these first. */
const commonOptions = ['data-dir', 'host', 'advertise', 'port', 'http-port', 'first-user-file', 'set', 'config']
const repeatableOptions = ['data-dir', 'set']

export type Start = (flags: ReadonlyMap<string, readonly string[]>, warnings: readonly string[]) => Promise<void>

export function defineFlags(command: Command, action: Start): void {
  const flags = new Map<string, string[]>()
  // These go to the broker's log, whose readers expect a JSON object on each line.
  const warnings: string[] = []
  command
    .allowExcessArguments(false)
    .addHelpText('after', settingsHelp)
    .action(() => action(flags, warnings))
  for (const option of optionList as readonly OptionDefinition[]) {
    if (option.isSecret === true) continue
    command.addOption(flagOf(option).helpGroup(commonOptions.includes(option.name) ? 'Common options:' : 'Options:'))
    command.on(`option:${option.name}`, (text: string | null) => {
      flags.set(option.name, [...(flags.get(option.name) ?? []), text ?? 'true'])
    })
  }
  warnOfDroppedValues(command, text => warnings.push(text))
}

/**
 * Builds the flag for a setting. Its default appears only in the help text; defaults are applied later, when all
 * sources of settings are merged.
 */
function flagOf({ name, value, isValueOptional = false, help, default: fallback }: OptionDefinition): Option {
  const shown = value !== null && fallback !== null ? `${help} (default: ${fallback})` : help
  const shownValue = value === null ? '' : isValueOptional ? ` [${value}]` : ` <${value}>`
  const option = new Option(`--${name}${shownValue}`, shown)
  return repeatableOptions.includes(name) ? option.argParser(collect(String)) : option
}
