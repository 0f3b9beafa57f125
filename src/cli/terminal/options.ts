/** Options that many commands share, each with one name and one meaning. */
import { type Command, Option } from 'commander'
import { exitCodes } from '../../base/errors.ts'
import { shownAlias } from './command-aliases.ts'
import { CliError } from './failure.ts'
import { note, type OutputFormat, outputFormats } from './output.ts'

export interface BrokerFlags {
  readonly brokers: string
}

export interface OutputFlags {
  readonly output: OutputFormat
}

export interface HttpFlags {
  readonly http?: string
}

const defaultBrokers = 'localhost:9092'

export function brokersOption(): Option {
  return (
    new Option('-b, --brokers <HOST:PORT>', 'bootstrap brokers, separated by commas')
      .env('TIDELOG_BROKERS')
      .default(defaultBrokers)
      // An empty TIDELOG_BROKERS counts as unset, because compose files and shells often pass an unset variable as
      // empty.
      .argParser(text => (text === '' ? defaultBrokers : text))
  )
}

export function outputOption(): Option {
  return new Option('-o, --output <FORMAT>', 'output format').choices(outputFormats).default('table')
}

export function httpOption(): Option {
  return new Option('--http <HOST:PORT>', 'the broker’s HTTP address (default: ask the broker)')
}

export function yesOption(): Option {
  return new Option('-y, --yes', 'apply the change; without this flag, only show it')
}

/** Defines a command or subcommand that rejects excess arguments. */
export function verb(parent: Command, usage: string, description: string): Command {
  const command = parent.command(usage).description(description).allowExcessArguments(false)
  const { outputError } = command.configureOutput()
  command.configureOutput({ outputError: (text, write) => outputError?.(withPairHint(command, text), write) })
  const word = shownAlias(command.name())
  return word === null ? command : command.alias(word)
}

/** Adds a hint if the user gave NAME=VALUE without its option, as in `topic config tides retention.ms=1`. */
function withPairHint({ options, args, registeredArguments }: Command, error: string): string {
  const option = options.find(({ flags }) => flags.endsWith('<NAME=VALUE>'))
  const hasPair = args.slice(registeredArguments.length).some(word => word.includes('='))
  if (option === undefined || !hasPair || !error.includes('too many arguments')) return error
  return `${error.trimEnd()} Did you mean ${option.long} NAME=VALUE?\n`
}

/** Ends a command that has only shown its change. That is a failure if it was spelled as for Kafka's tool. */
export function endPreview(
  { failWithoutYes }: { readonly yes?: boolean; readonly failWithoutYes?: boolean },
  sentence: string,
): void {
  if (failWithoutYes === true) throw new CliError(exitCodes.usage, sentence)
  note(sentence)
}
