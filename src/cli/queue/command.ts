/**
 * Defines the subcommands of `tidelog queue`. A queue is a share group, so `reset` and `rm` reuse the code of `tidelog
 * group`.
 */
import { type Command, InvalidArgumentError, Option } from 'commander'
import { withSeekOptions } from '../group/command.ts'
import { brokersOption, outputOption, verb, yesOption } from '../terminal/options.ts'
import { parseDuration } from '../terminal/values.ts'

const retryHelp = `
The command reads the group's dead-letter topic, and retries each letter once. Other groups do not see the records again.`

const resetHelp = `
The command shows each start offset and its new value; --yes applies the change. All records from the new offset on are
delivered, including those that were accepted already. --to-latest discards the backlog. Stop the workers first.`

/** No topic's name has a colon. */
function handleIn(text: string) {
  const [, topic, id] = /^([^/:]+):(.+)$/s.exec(text) ?? []
  if (topic === undefined || id === undefined) throw new InvalidArgumentError('Name the job as TOPIC:ID.')
  return { topic, id }
}

function jobIn(text: string) {
  if (text.includes(':')) return handleIn(text)
  const [, topic, partition, offset] = /^([^/]+)\/(\d{1,9})\/(\d{1,15})$/.exec(text) ?? []
  if (topic === undefined) throw new InvalidArgumentError('Name a job as TOPIC:ID or TOPIC/PARTITION/OFFSET.')
  return { topic, partition: Number(partition), offset: Number(offset) }
}

function limitIn(text: string): number {
  if (!/^[1-9]\d{0,5}$/.test(text)) throw new InvalidArgumentError('Give a number from 1 to 999999.')
  return Number(text)
}

export function define(program: Command): void {
  const queue = program
    .command('queue')
    .description('List, pause, reset and delete queues; list, cancel and retry their jobs.')
  const subcommand = (usage: string, description: string) =>
    verb(queue, usage, description)
      .addOption(brokersOption())
      .addOption(outputOption())
      .addOption(new Option('--json', 'the same as --output json').implies({ output: 'json' }))
  subcommand('ls', 'List queues with their counts.').action(async flags =>
    (await import('./show.ts')).listQueues(flags),
  )
  subcommand('info <GROUP>', 'Show the counts of a queue by topic and partition.').action(async (id, flags) =>
    (await import('./show.ts')).describeQueue(id, flags),
  )
  subcommand('jobs <GROUP> <TOPIC>', 'List the jobs of a queue that are in one state.')
    .addOption(
      new Option('--state <STATE>', 'which jobs')
        .choices(['ready', 'blocked', 'locked', 'delayed', 'dead'])
        .default('locked'),
    )
    .addOption(new Option('--limit <N>', 'the most jobs to list').argParser(limitIn).default(50))
    .action(async (id, topic, flags) => (await import('./jobs.ts')).listJobs(id, topic, flags))
  subcommand('job <GROUP>', 'Show a job by its id.')
    .argument('<JOB>', 'the job, as TOPIC:ID', handleIn)
    .action(async (id, job, flags) => (await import('./jobs.ts')).showJob(id, job, flags))
  subcommand('pause <GROUP>', 'Stop the deliveries of a queue. Running jobs go on, and jobs can be added.').action(
    async (id, flags) => (await import('./jobs.ts')).pauseQueue(id, true, flags),
  )
  subcommand('resume <GROUP>', 'Resume the deliveries of a paused queue.').action(async (id, flags) =>
    (await import('./jobs.ts')).pauseQueue(id, false, flags),
  )
  subcommand('cancel <GROUP>', 'Cancel a job that no worker has locked.')
    .argument('<JOB>', 'the job, as TOPIC:ID or TOPIC/PARTITION/OFFSET', jobIn)
    .addOption(yesOption())
    .action(async (id, job, flags) => (await import('./jobs.ts')).changeJob('cancel', id, job, flags))
  subcommand('promote <GROUP>', 'End the delay or backoff of a job.')
    .argument('<JOB>', 'the job, as TOPIC:ID or TOPIC/PARTITION/OFFSET', jobIn)
    .action(async (id, job, flags) => (await import('./jobs.ts')).changeJob('promote', id, job, flags))
  subcommand('retry <GROUP>', 'Deliver the dead records of a queue again, with all their attempts.')
    .addOption(new Option('--job <JOB>', 'only this job, as TOPIC:ID or TOPIC/PARTITION/OFFSET').argParser(jobIn))
    .addHelpText('after', retryHelp)
    .action(async (id, flags) => (await import('./retry.ts')).retryQueue(id, flags))
  subcommand('discard <GROUP>', 'Give up the dead jobs of a queue for good.')
    .addOption(new Option('--job <JOB>', 'only this job, as TOPIC:ID or TOPIC/PARTITION/OFFSET').argParser(jobIn))
    .addOption(
      new Option('--older-than <DURATION>', 'only those that died so long ago')
        .argParser(parseDuration)
        .conflicts('job'),
    )
    .addOption(yesOption())
    .action(async (id, flags) => (await import('./retry.ts')).discardDead(id, flags))
  subcommand('schedules [TOPIC]', 'List the schedules of a topic, or of all topics.').action(async (topic, flags) =>
    (await import('./schedules.ts')).listSchedules(topic, flags),
  )
  subcommand('unschedule <TOPIC> <NAME>', 'Remove a schedule. The jobs that it has added stay.')
    .addOption(yesOption())
    .action(async (topic, name, flags) => (await import('./schedules.ts')).removeSchedule(topic, name, flags))
  withSeekOptions(subcommand('reset <GROUP>', 'Reset the start offsets of a queue.'), 'all that the queue has used')
    .addHelpText('after', resetHelp)
    .action(async (id, flags) => (await import('../group/seek.ts')).seekGroup(id, flags, 'queue'))
  subcommand('rm <GROUP...>', 'Delete queues with their dead jobs. Their topics stay.')
    .addOption(yesOption())
    .action(async (ids, flags) => (await import('../group/remove.ts')).removeGroups(ids, flags, 'queue'))
}
