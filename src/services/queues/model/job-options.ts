/** Validates the options of single jobs, and turns them into record headers. */

import { failure, type Refused } from '../../../engine/api/refusals.ts'
import type { Storage, Topic } from '../../../engine/api/storage.ts'
import { type JobOptions, jobOptionNames, jobOptions } from '../../../wire/job-options.ts'

const ruleNames = jobOptionNames.filter(option => option !== 'priority')
const priorityConfig = 'tidelog.share.priority.enable'
const enableTriesMax = 3

const isUrgentOrLow = ({ priority = 0 }: JobOptions) => priority !== 0
const hasRules = (job: JobOptions) => ruleNames.some(option => job[option] !== undefined)
const hasOptions = (job: JobOptions) => isUrgentOrLow(job) || hasRules(job)
const invalid = (message: string) => failure('INVALID_RECORD', message)

/**
 * Returns null if the topic's queues will honor the jobs' options. Only the first priority returns a promise: it
 * enables priorities on a queue's topic that does not disable them.
 */
export function admitJobOptions(
  storage: Storage,
  topic: Topic,
  jobs: readonly JobOptions[],
): Refused | null | Promise<Refused | null> {
  if (!jobs.some(hasOptions)) return null
  for (const option of jobOptionNames) {
    const { min, max } = jobOptions[option]
    const wrong = jobs.find(({ [option]: value = min }) => !(Number.isInteger(value) && value >= min && value <= max))
    if (wrong) return invalid(`${option} must be a whole number from ${min} to ${max}, not ${wrong[option]}.`)
  }
  if (!topic.settings.allowsDelays && jobs.some(hasRules))
    return invalid(
      `A job's own ${ruleNames.join(' and ')} need tidelog.share.delay.enable=true on the topic ${topic.name}.`,
    )
  if (!topic.settings.allowsPriorities && jobs.some(isUrgentOrLow)) return enablePriorities(storage, topic)
  return null
}

async function enablePriorities(storage: Storage, { id, name }: Topic): Promise<Refused | null> {
  for (let tries = 0; ; tries++) {
    const topic = storage.topicById(id)
    if (topic === undefined) return failure('UNKNOWN_TOPIC_OR_PARTITION', `The topic ${name} was deleted.`)
    if (topic.settings.allowsPriorities) return null
    if (topic.configs.has(priorityConfig) || !topic.settings.allowsDelays)
      return invalid(`The topic ${name} has no priorities; set ${priorityConfig}=true.`)
    if (tries === enableTriesMax)
      return failure('LEADER_NOT_AVAILABLE', `${priorityConfig} of ${name} was not stored; try again.`)
    await storage.configureTopic(id, topic.version, new Map(topic.configs).set(priorityConfig, 'true'))
  }
}

export function withJobOptions<
  T extends JobOptions & { readonly headers?: readonly (readonly [string, Buffer | null])[] },
>(job: T): T {
  // A priority of 0 needs no header, unless the job has copied one from another.
  const isReset = job.priority === 0 && job.headers?.some(([name]) => name === jobOptions.priority.header)
  if (!hasOptions(job) && !isReset) return job
  const own = jobOptionNames
    .filter(option => job[option] !== undefined)
    .map(option => [jobOptions[option].header, Buffer.from(String(job[option]))] as const)
  const others = (job.headers ?? []).filter(([name]) => own.every(header => header[0] !== name))
  return { ...job, headers: [...others, ...own] }
}
