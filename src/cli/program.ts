/** Assembles the commands and their options. */
import { Command } from 'commander'
import type { Start } from './start/flags.ts'
import { addOptionAliases } from './terminal/command-aliases.ts'
import { warnOfDroppedValues } from './terminal/repeated-options.ts'
import { oneLine, say } from './terminal/say.ts'
import { version } from './terminal/version.ts'
import { verbs } from './verbs.ts'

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
    // Commands that are created afterwards inherit these two.
    .exitOverride()
    .configureOutput({ outputError: text => say(withoutValue(oneLine(text)).replace(/^error: /, '')) })
  const startCommand = program.command('start').description('Run a broker.')
  if (isAsked('start')) (await import('./start/flags.ts')).defineFlags(startCommand, start)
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

/** Hides the value of an unknown option in an error. It may be another tool's password option, as in `-pSECRET`. */
const withoutValue = (text: string) => text.replace(/(unknown option '(?:--[^=']*=|-[^-'])).+'/, "$1***'")
