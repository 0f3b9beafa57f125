/** Assembles the commands and their options. */
import { Command, Option } from 'commander'
import { type OptionDefinition, optionTable, settingsHelp } from '../server/settings/settings.ts'
import { addOptionAliases } from './terminal/command-aliases.ts'
import { warnOfDroppedValues } from './terminal/repeated-options.ts'
import { oneLine, say } from './terminal/say.ts'
import { collect } from './terminal/values.ts'
import { version } from './terminal/version.ts'
import { verbs } from './verbs.ts'

/** `start --help` shows these first. */
const commonOptions = ['data-dir', 'host', 'advertise', 'port', 'http-port', 'first-user-file', 'set', 'config']
const repeatableOptions = ['data-dir', 'set']

type Start = (flags: ReadonlyMap<string, readonly string[]>, warnings: readonly string[]) => Promise<void>

/** Only the commands that `isAsked` accepts are loaded. The others have just their line in the help. */
export async function buildProgram(isAsked: (name: string) => boolean, start: Start): Promise<Command> {
  const program = new Command('tidelog')
    .description('A Kafka-compatible message streaming engine.')
    .usage('[command] [options]')
    .version(version(), '-V, --version')
    .addHelpText(
      'after',
      "\nThe default command is start. Run 'tidelog COMMAND --help' for details.\nThe verbs of Kafka’s tools, rpk and kaf also work: list, describe, delete, consumer-group …",
    )
  configure(program)
  program.addCommand(startCommand(start))
  for (const { name, summary, load } of verbs) {
    if (isAsked(name)) {
      ;(await load()).define(program)
      const { takeClientConfig } = await import('./client/client-config.ts')
      takeClientConfig(program.commands.at(-1) as Command)
    } else program.command(name).description(summary)
  }
  addOptionAliases(program)
  for (const command of program.commands) if (command.name() !== 'start') watchOptions(command)
  return program
}

function watchOptions(command: Command): void {
  for (const each of command.commands) watchOptions(each)
  warnOfDroppedValues(command, text => command.configureOutput().outputError?.(text, say))
}

function startCommand(action: Start): Command {
  const flags = new Map<string, string[]>()
  // These go to the broker's log, whose readers expect a JSON object on each line.
  const warnings: string[] = []
  const command = new Command('start')
    .description('Run a broker.')
    .allowExcessArguments(false)
    .addHelpText('after', settingsHelp)
    .action(() => action(flags, warnings))
  configure(command)
  for (const option of optionTable as readonly OptionDefinition[]) {
    if (option.isSecret === true) continue
    command.addOption(flagOf(option).helpGroup(commonOptions.includes(option.name) ? 'Common options:' : 'Options:'))
    command.on(`option:${option.name}`, (text: string | null) => {
      flags.set(option.name, [...(flags.get(option.name) ?? []), text ?? 'true'])
    })
  }
  warnOfDroppedValues(command, text => warnings.push(text))
  return command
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

/** Subcommands that are created afterwards inherit this configuration. */
function configure(command: Command): void {
  command
    .exitOverride()
    .configureOutput({ outputError: text => say(withoutValue(oneLine(text)).replace(/^error: /, '')) })
}

/** Hides the value of an unknown option in an error. It may be another tool's password option, as in `-pSECRET`. */
const withoutValue = (text: string) => text.replace(/(unknown option '(?:--[^=']*=|-[^-'])).+'/, "$1***'")
