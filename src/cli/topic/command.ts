/**
 * Defines the subcommands and options of `tidelog topic`. The subcommands are implemented in separate files, which are
 * loaded on use.
 */
import type { Command } from 'commander'
import { brokersOption, httpOption, outputOption, verb, yesOption } from '../terminal/options.ts'
import { collect, parseOffsetSpec, parsePair, parsePartitions, wholeNumber } from '../terminal/values.ts'

export function define(program: Command): void {
  const topic = program.command('topic').description('List, create, describe, configure, trim and delete topics.')
  defineReading(topic)
  defineChanging(topic)
}

function defineReading(topic: Command): void {
  verb(topic, 'ls', 'List topics with their partitions and records.')
    .addOption(brokersOption())
    .addOption(outputOption())
    .option('--internal', 'include internal topics')
    .action(async flags => (await import('./show.ts')).listTopics(flags))
  verb(topic, 'info <NAME>', 'Describe a topic: partitions, offsets and config overrides.')
    .addOption(brokersOption())
    .addOption(outputOption())
    .action(async (name, flags) => (await import('./show.ts')).describeTopic(name, flags))
  verb(topic, 'segments <NAME>', 'Show the segment chain of each partition (tidelog only).')
    .addOption(brokersOption())
    .addOption(outputOption())
    .addOption(httpOption())
    .action(async (name, flags) => (await import('./segments.ts')).showSegments(name, flags))
}

function defineChanging(topic: Command): void {
  verb(topic, 'create <NAME>', 'Create a topic.')
    .addOption(brokersOption())
    .option('--partitions <N>', 'number of partitions (default: the broker’s num.partitions)', wholeNumber(1, 100_000))
    .option(
      '--replication-factor <N>',
      'replication factor (default: the broker’s default.replication.factor)',
      wholeNumber(1, 1000),
    )
    .option('--config <NAME=VALUE>', 'a topic config; may be repeated', collect(parsePair))
    .option('--if-not-exists', 'do nothing if the topic already exists')
    .action(async (name, flags) => (await import('./change.ts')).createTopic(name, flags))
  verb(topic, 'config <NAME>', 'Show or change a topic’s configs, partition count and replication factor.')
    .addOption(brokersOption())
    .addOption(outputOption())
    .option('--add-config <NAME=VALUE>', 'set a config; may be repeated', collect(parsePair))
    .option('--delete-config <NAME>', 'reset a config to its default; may be repeated', collect(String))
    .option(
      '--partitions <N>',
      'increase the partition count to this; keys may then map to other partitions',
      wholeNumber(1, 100_000),
    )
    .option('--replication-factor <N>', 'change the replication factor to this', wholeNumber(1, 1000))
    .option('--unassign', 'remove the partitions’ assignments to nodes, so that the cluster balances them')
    .action(async (name, flags) => (await import('./config.ts')).configureTopic(name, flags))
  verb(topic, 'trim <NAME>', 'Delete the oldest records of a topic.')
    .addOption(brokersOption())
    .addOption(outputOption())
    .requiredOption('--before <PLACE>', 'an offset, end, -N to keep the last N, or @TIME', parseOffsetSpec)
    .option('-p, --partition <LIST>', 'only these partitions: 0 or 0,2 or 0-3', parsePartitions)
    .addOption(yesOption())
    .action(async (name, flags) => (await import('./change.ts')).trimTopic(name, flags))
  verb(topic, 'rm <NAME...>', 'Delete topics and all their records.')
    .addOption(brokersOption())
    .addOption(outputOption())
    .option('--if-exists', 'do not fail if a topic does not exist')
    .addOption(yesOption())
    .action(async (names, flags) => (await import('./change.ts')).removeTopics(names, flags))
}
