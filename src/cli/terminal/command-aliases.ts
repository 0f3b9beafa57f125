/**
 * Accepts the command and option names of other tools: Kafka's (`kafka-topics --create --topic tides`), rpk, kaf and
 * kcat. Users know these names and have them in their scripts.
 */
import { type Command, Option } from 'commander'

type Words = Readonly<Record<string, readonly string[]>>

const verbs: Words = {
  start: ['run', 'serve', 'server'],
  topic: ['topics', 'kafka-topics'],
  group: ['groups', 'consumer-group', 'consumer-groups', 'consumergroup', 'consumergroups', 'kafka-consumer-groups'],
  queue: ['queues'],
  produce: ['producer', 'publish', 'pub', 'send', 'console-producer', 'kafka-console-producer'],
  consume: ['consumer', 'subscribe', 'sub', 'read', 'console-consumer', 'kafka-console-consumer'],
  inspect: ['dump-log', 'kafka-dump-log'],
  bench: ['benchmark', 'perf'],
  health: ['status', 'ready'],
  '--version': ['version'],
}

const subcommands: Readonly<Record<'topic' | 'group' | 'queue', Words>> = {
  topic: {
    ls: ['list'],
    info: ['describe', 'desc', 'show'],
    create: ['add', 'new'],
    config: ['alter', 'alter-config', 'configs'],
    trim: ['trim-prefix', 'truncate', 'delete-records', 'purge'],
    rm: ['delete', 'remove'],
  },
  group: {
    ls: ['list'],
    info: ['describe', 'desc', 'show', 'lag'],
    seek: ['reset-offsets', 'reset'],
    rm: ['delete', 'remove'],
  },
  queue: {
    ls: ['list'],
    info: ['describe', 'desc', 'show'],
    reset: ['seek', 'reset-offsets'],
    rm: ['delete', 'remove'],
  },
}

/** The alias that the help shows next to the subcommand's name. Null if most tools use the same name as tidelog. */
export function shownAlias(name: string): string | null {
  return { ls: 'list', info: 'describe', rm: 'delete' }[name] ?? null
}

/** Translates known aliases in the arguments to tidelog's names. Unknown words are left for the parser to reject. */
export function resolveAliases(words: readonly string[]): string[] {
  const [first, second, ...rest] = words
  if (first === undefined) return []
  if (first === 'help' && second !== undefined) return [first, ours(verbs, second), ...rest]
  const verb = ours(verbs, first)
  // Handles Kafka's form: `kafka-console-consumer --bootstrap-server H --topic tides`.
  if ((verb === 'produce' || verb === 'consume') && second?.startsWith('--')) {
    return [verb, ...withNameFirst('topic', words.slice(1))]
  }
  if (verb !== 'topic' && verb !== 'group' && verb !== 'queue') return [verb, ...words.slice(1)]
  // As in `kaf topics`, a plural without a subcommand means `ls`.
  if (second === undefined) return first.endsWith('s') ? [verb, 'ls'] : [verb]
  // Handles rpk's form: `rpk topic produce tides`.
  if (verb === 'topic' && (second === 'produce' || second === 'consume')) return [second, ...rest]
  if (second.startsWith('--') && verb !== 'queue') return [verb, ...withActionFirst(verb, words.slice(1))]
  return [verb, ours(subcommands[verb], second), ...rest]
}

function ours(words: Words, word: string): string {
  return Object.keys(words).find(name => words[name]?.includes(word)) ?? word
}

/** Kafka's tools select the action with an option. This maps each such option to a subcommand. */
const actions: Readonly<Record<string, string>> = {
  '--list': 'ls',
  '--describe': 'info',
  '--create': 'create',
  '--alter': 'config',
  '--delete': 'rm',
  '--reset-offsets': 'seek',
}

/** A hidden option. Kafka's tool would have made the change, so a script must not take a preview for a success. */
const asKafkaDoes = '--fail-without-yes'

/** Turns `--bootstrap-server H --delete --topic tides` into `rm tides --bootstrap-server H`. */
function withActionFirst(verb: 'topic' | 'group', words: readonly string[]): readonly string[] {
  const at = words.findIndex(word => Object.hasOwn(actions, word))
  if (at < 0) return words
  const action = actions[words[at] as string] as string
  const rest = withNameFirst(verb, words.toSpliced(at, 1))
  const isNamed = rest[0]?.startsWith('--') === false
  return [action === 'info' && !isNamed ? 'ls' : action, ...rest, ...(action === 'rm' ? [asKafkaDoes] : [])]
}

/** Turns Kafka's `--topic NAME` or `--group NAME` into the first positional argument. */
function withNameFirst(option: 'topic' | 'group', given: readonly string[]): readonly string[] {
  const flag = `--${option}`
  const words = given.flatMap(word => (word.startsWith(`${flag}=`) ? splitAt(word, flag.length) : [word]))
  const at = words.indexOf(flag)
  return at < 0 ? words : [...words.slice(at + 1, at + 2), ...words.toSpliced(at, 2)]
}

const splitAt = (word: string, at: number) => [word.slice(0, at), word.slice(at + 1)]

/** Options of other tools, mapped to tidelog's equivalents. */
const options: Readonly<Record<string, string>> = {
  '--bootstrap-server': '--brokers',
  '--broker-list': '--brokers',
  '--execute': '--yes',
  '--isolation-level': '--isolation',
  '--max-messages': '--count',
  '--num': '--count',
  '--set': '--add-config',
  '--num-records': '--records',
  '--record-size': '--size',
}

/** Adds the other tools' options as hidden aliases to a command and its subcommands. */
export function addOptionAliases(command: Command): void {
  for (const each of command.commands) addOptionAliases(each)
  if (command.name() === 'rm') command.addOption(new Option(asKafkaDoes).hideHelp())
  const offset = command.options.find(({ long }) => long === '--offset')
  if (offset !== undefined) command.addOption(fromBeginning(offset))
  for (const [other, name] of Object.entries(options)) {
    const option = command.options.find(({ long }) => long === name)
    if (option !== undefined && command.options.every(({ long }) => long !== other)) {
      command.addOption(sameOption(option, other))
    }
  }
}

/**
 * Defines `--from-beginning` as an alias of `--offset beginning`, which is already the default for a consumer without a
 * group or in a new group.
 */
function fromBeginning(offset: Option): Option {
  const flag = new Option('--from-beginning').hideHelp().preset('beginning')
  flag.attributeName = () => offset.attributeName()
  return offset.parseArg === undefined ? flag : flag.argParser(offset.parseArg)
}

function sameOption(option: Option, name: string): Option {
  const same = new Option(option.flags.replace(/^.*--[\w-]+/, name)).hideHelp()
  if (option.parseArg !== undefined) same.argParser(option.parseArg)
  // Store the alias under the original option's name, so that the command sees either spelling.
  same.attributeName = () => option.attributeName()
  return same
}
