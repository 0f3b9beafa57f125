/** Defines the subcommands of `tidelog link`. */
import { type Command, Option } from 'commander'
import { brokersOption, outputOption, verb, yesOption } from '../terminal/options.ts'
import { collect, parseDuration, parsePair, wholeNumber } from '../terminal/values.ts'

const copyHelp = `
The command runs until the topics are promoted. It keeps no state: kill it, restart it, or run two at once.
Patterns are regular expressions that must match a whole name. --client-config is for this cluster.`

const promoteHelp = `
Stop the producers and consumers of the source first. The command copies what is left, and promotes the topics only if
the source stays unchanged and its groups have no members. With --now it does not contact the source: records that were
not copied are lost, and open transactions are aborted. A promotion cannot be undone.`

const verifyHelp = `
The command reads all records in both clusters, and changes nothing. The source may be in use while the link runs.
The exit code is 1 at a difference, and otherwise 6 if something could not be compared.`

export function define(program: Command): void {
  const link = program
    .command('link')
    .description('Copy topics from another cluster with their offsets, and take them over.')
  const subcommand = (usage: string, description: string) => verb(link, usage, description).addOption(brokersOption())
  const withFrom = (command: Command) =>
    command
      .addOption(new Option('--from <HOST:PORT>', 'bootstrap brokers of the source (default: those of --from-config)'))
      .addOption(new Option('--from-config <FILE>', 'a Kafka client properties file for the source'))
  const withSource = (command: Command) =>
    withFrom(command)
      .requiredOption('--topics <PATTERN>', 'the topics')
      .option('--exclude <PATTERN>', 'topics to leave out; may be repeated', collect(String))
      .option('--groups <PATTERN>', 'the groups whose offsets are copied', '.*')
  withSource(subcommand('copy', 'Keep copying topics and the offsets of groups from Apache Kafka or tidelog.'))
    .option('-r, --replication-factor <N>', 'replicas of new copies (default: the cluster’s)', wholeNumber(1, 32_767))
    .option('-c, --config <NAME=VALUE>', 'a topic config for new copies; may be repeated', collect(parsePair))
    .addHelpText('after', copyHelp)
    .action(async flags => (await import('./copy.ts')).copyTopics(flags))
  withFrom(subcommand('acls', 'Copy the ACLs of the source that this cluster lacks.'))
    .option('--principals <PATTERN>', 'only the ACLs of these principals, as in User:alice', '.*')
    .addOption(outputOption())
    .addOption(yesOption())
    .action(async flags => (await import('./acls.ts')).copyAcls(flags))
  withSource(subcommand('verify', 'Compare the records, configs and group offsets of copies with their source.'))
    .option('--ignore-config <NAME>', 'a config that differs on purpose; may be repeated', collect(String))
    .addOption(
      new Option('--timeout <DURATION>', 'how long to wait for the link to catch up, or for a broker')
        .argParser(parseDuration)
        .default(30_000, '30s'),
    )
    .addHelpText('after', verifyHelp)
    .action(async flags => (await import('./verify.ts')).verifyTopics(flags))
  withSource(subcommand('promote', 'End the link of topics, so that they accept producers.'))
    .option('--now', 'promote what has been copied, without the source')
    .option('--dry-run', 'copy, check and warn as a promotion would, but promote nothing')
    .addOption(
      new Option('--timeout <DURATION>', 'how long to wait for each step')
        .argParser(parseDuration)
        .default(60_000, '1m'),
    )
    .addHelpText('after', promoteHelp)
    .action(async flags => (await import('./promote.ts')).promoteTopics(flags))
  subcommand('ls', 'List linked topics with their lag and the time since their last copy.')
    .addOption(outputOption())
    .action(async flags => (await import('./show.ts')).listLinks(flags))
}
