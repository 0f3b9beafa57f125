/**
 * The entry point of the command line. Each command is in its own file and is loaded on use, so that the others do not
 * slow its startup. Errors are one line on standard error. The exit codes are defined in `base/errors.ts`.
 */
import { Command, CommanderError, Option } from 'commander'
import { exitCodes } from '../base/errors.ts'
import { type OptionDefinition, optionTable, settingsHelp } from '../server/settings/settings.ts'
import { addOptionAliases, resolveAliases } from './terminal/command-aliases.ts'
import { oneLine, say } from './terminal/say.ts'
import { version } from './terminal/version.ts'
import { verbs } from './verbs.ts'

/** `start --help` shows these first. */
const commonOptions = ['data-dir', 'host', 'advertise', 'port', 'http-port', 'first-user-file', 'set', 'config']

async function run(words: readonly string[]): Promise<number> {
  let exitCode: number | null = null
  const program = new Command('tidelog')
    .description('A Kafka-compatible message streaming engine.')
    .usage('[command] [options]')
    .version(version(), '-V, --version')
    .addHelpText(
      'after',
      "\nThe default command is start. Run 'tidelog COMMAND --help' for details.\nThe verbs of Kafka’s tools, rpk and kaf also work: list, describe, delete, consumer-group …",
    )
  configure(program)
  program.addCommand(
    startCommand(async flags => {
      const { start } = await import('./start/command.ts')
      exitCode = await start(flags)
    }),
  )
  const asked = withVerb(resolveAliases(words))
  for (const { name, summary, load } of verbs) {
    if (asked[0] === name || (asked[0] === 'help' && asked[1] === name)) {
      await import('./client/lazy-schemas.ts')
      ;(await load()).define(program)
      const { takeClientConfig } = await import('./client/client-config.ts')
      takeClientConfig(program)
    } else program.command(name).description(summary)
  }
  addOptionAliases(program)
  try {
    await program.parseAsync(asked, { from: 'user' })
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? exitCodes.ok : exitCodes.usage
    return await endOf(error)
  }
  return exitCode ?? Number(process.exitCode ?? exitCodes.ok)
}

/** Prints a command's failure in one line and returns the exit code. A closed output pipe is not a failure. */
async function endOf(error: unknown): Promise<number> {
  const { failureOf, OutputClosed } = await import('./terminal/failure.ts')
  if (error instanceof OutputClosed) return exitCodes.ok
  const { message, exitCode } = failureOf(error)
  say(message)
  return exitCode
}

const rootFlags: ReadonlySet<string> = new Set(['-h', '--help', '-V', '--version'])

/** `tidelog --port 0` means `tidelog start --port 0`. */
function withVerb(words: readonly string[]): string[] {
  const [first] = words
  const hasVerb = first !== undefined && (rootFlags.has(first) || !first.startsWith('-'))
  return hasVerb ? [...words] : ['start', ...words]
}

type Flags = ReadonlyMap<string, readonly string[]>

function startCommand(action: (flags: Flags) => Promise<void>): Command {
  const flags = new Map<string, string[]>()
  const command = new Command('start')
    .description('Run a broker.')
    .allowExcessArguments(false)
    .addHelpText('after', settingsHelp)
    .action(() => action(flags))
  configure(command)
  for (const option of optionTable as readonly OptionDefinition[]) {
    if (option.isSecret === true) continue
    command.addOption(flagOf(option).helpGroup(commonOptions.includes(option.name) ? 'Common options:' : 'Options:'))
    command.on(`option:${option.name}`, (text: string | null) => {
      flags.set(option.name, [...(flags.get(option.name) ?? []), text ?? 'true'])
    })
  }
  return command
}

/**
 * Builds the flag for a setting. Its default appears only in the help text; defaults are applied later, when all
 * sources of settings are merged.
 */
function flagOf({ name, value, isValueOptional = false, help, default: fallback }: OptionDefinition): Option {
  const shown = value !== null && fallback !== null ? `${help} (default: ${fallback})` : help
  const shownValue = value === null ? '' : isValueOptional ? ` [${value}]` : ` <${value}>`
  return new Option(`--${name}${shownValue}`, shown)
}

/** Subcommands that are created afterwards inherit this configuration. */
function configure(command: Command): void {
  command.exitOverride().configureOutput({ outputError: text => say(oneLine(text).replace(/^error: /, '')) })
}

// Exit explicitly, so that a leftover timer or pipe does not keep the process alive.
process.exit(await run(process.argv.slice(2)))
