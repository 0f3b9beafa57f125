/**
 * Defines the subcommands and options of `tidelog group`. Each subcommand is implemented in its own file, which is
 * loaded on use.
 */
import type { Command } from 'commander'
import { brokersOption, outputOption, verb, yesOption } from '../terminal/options.ts'
import { collect, parseDuration, parsePair, parseTime, wholeNumber } from '../terminal/values.ts'

const seekHelp = `
The command shows each committed offset and its new value; --yes applies the change. The group must have no active members.
An offset outside the log is replaced by the nearest valid offset.`

export function define(program: Command): void {
  const group = program.command('group').description('List, describe and delete groups, and reset their offsets.')
  verb(group, 'ls', 'List groups of all types: classic, consumer, share and streams.')
    .addOption(brokersOption())
    .addOption(outputOption())
    .action(async flags => (await import('./show.ts')).listGroups(flags))
  verb(group, 'info <ID>', 'Describe a group: members, committed offsets and lag.')
    .addOption(brokersOption())
    .addOption(outputOption())
    .action(async (id, flags) => (await import('./show.ts')).describeGroup(id, flags))
  verb(group, 'config <ID>', 'Show or change the configs of a consumer, share or streams group.')
    .addOption(brokersOption())
    .addOption(outputOption())
    .option('--add-config <NAME=VALUE>', 'set a config; may be repeated', collect(parsePair))
    .option('--delete-config <NAME>', 'reset a config to its default; may be repeated', collect(String))
    .action(async (id, flags) => (await import('./config.ts')).configureGroup(id, flags))
  const seek = verb(
    group,
    'seek <ID>',
    'Reset the committed offsets of a group, or the start offsets of a share group.',
  )
    .addOption(brokersOption())
    .addOption(outputOption())
  withSeekOptions(seek, 'all partitions of its topics')
    .addHelpText('after', seekHelp)
    .action(async (id, flags) => (await import('./seek.ts')).seekGroup(id, flags))
  verb(group, 'rm <ID...>', 'Delete groups and their committed offsets.')
    .addOption(brokersOption())
    .addOption(outputOption())
    .addOption(yesOption())
    .action(async (ids, flags) => (await import('./remove.ts')).removeGroups(ids, flags))
  verb(group, 'prune [PREFIX]', 'Delete the configs of groups that do not exist. A prefix narrows the list.')
    .addOption(brokersOption())
    .addOption(outputOption())
    .addOption(yesOption())
    .action(async (prefix, flags) => (await import('./prune.ts')).pruneGroups(prefix ?? '', flags))
}

export function withSeekOptions(command: Command, defaultTopics: string): Command {
  return command
    .option(
      '--topic <TOPIC[:LIST]>',
      `only these topics or partitions: tides or tides:0,2; may be repeated (default: ${defaultTopics})`,
      collect(String),
    )
    .option('--to-earliest', 'to the earliest offset')
    .option('--to-latest', 'to the latest offset')
    .option('--to-offset <N>', 'to this offset', wholeNumber(0))
    .option('--to-datetime <TIME>', 'to the first record at or after this time: 2026-11-21T10:00:00Z', text =>
      parseTime(text),
    )
    .option('--by-duration <DURATION>', 'to the first record at most this old: 15m', parseDuration)
    .option('--shift-by <N>', 'forward by this many offsets, or back if negative', wholeNumber(Number.MIN_SAFE_INTEGER))
    .addOption(yesOption())
}
