/** Checks the options of `consume` and `consumeBatches`, and fills in the defaults. */
import { checkOptions, durationMs, flag, oneOf, usageError, wholeNumber } from '../../shared/arguments.ts'
import type { ConsumeBatchesOptions, ConsumeOptions } from '../api/types.ts'
import { checkFunctions, checkSignal, shortName, topicName } from '../core/arguments.ts'

export type ConsumeSettings = ReturnType<typeof consumeSettingsOf>

const functions = ['backoff', 'onAssigned', 'onRevoked', 'onError'] as const
export const consumeOptionNames = [
  ...['group', 'from', 'concurrency', 'attempts', 'deadLetters', 'skipFailed', 'timeoutMs', 'graceMs', 'isolation'],
  ...['instanceId', 'sessionTimeoutMs', 'protocol', 'assignor', 'transactional', 'signal', ...functions],
]
export const foreignConsumeNames = {
  groupId: 'group',
  sessionTimeout: 'sessionTimeoutMs',
  readUncommitted: 'isolation',
  fromBeginning: "from: 'earliest' or 'latest'",
  partitionsConsumedConcurrently: "concurrency, with order: 'partition'",
}
const dayMs = 86_400_000

export function consumeSettingsOf(
  topics: readonly (string | RegExp)[],
  options: ConsumeOptions & ConsumeBatchesOptions,
  inBatches: boolean,
) {
  const call = inBatches ? 'consumeBatches()' : 'consume()'
  if (options === undefined) throw usageError(`${call} needs a group, as in { group: 'billing' }.`)
  checkOptions(options, [...consumeOptionNames, inBatches ? 'size' : 'order'], call, foreignConsumeNames)
  checkFunctions(options, functions)
  const { attempts, deadLetters: letters, timeoutMs, instanceId, backoff, onAssigned, onRevoked, onError } = options
  const concurrency = wholeNumber('concurrency', options.concurrency ?? 1, 1, 10_000)
  const deadLetters = letters === undefined ? null : topicName(typeof letters === 'string' ? letters : letters?.name)
  const skipFailed = flag('skipFailed', options.skipFailed)
  if (attempts !== undefined && deadLetters === null && !skipFailed) {
    throw usageError('attempts needs deadLetters, a topic for the records that fail, or skipFailed: true to drop them.')
  }
  if (deadLetters !== null && skipFailed) throw usageError('Give either deadLetters or skipFailed.')
  if (deadLetters !== null && topics.includes(deadLetters)) {
    throw usageError(`deadLetters cannot be ${deadLetters}, because the consumer would read its own dead letters.`)
  }
  const protocol = oneOf('protocol', options.protocol ?? 'classic', ['classic', 'consumer'])
  if (protocol === 'consumer' && options.sessionTimeoutMs !== undefined) {
    throw usageError(
      "With protocol: 'consumer', the group's config consumer.session.timeout.ms replaces sessionTimeoutMs.",
    )
  }
  const assignors = protocol === 'classic' ? (['range', 'roundrobin'] as const) : (['range', 'uniform'] as const)
  const transactional = flag('transactional', options.transactional)
  if (transactional && (concurrency > 1 || options.order === 'key' || options.isolation === 'uncommitted')) {
    throw usageError(
      'A transactional consumer handles committed records in order, one call at a time. For speed, use consumeBatches.',
    )
  }
  const order = inBatches || concurrency === 1 ? 'partition' : 'key'
  return {
    group: shortName('group', options.group),
    from: oneOf('from', options.from ?? 'earliest', ['earliest', 'latest']),
    concurrency,
    order: oneOf('order', options.order ?? order, ['partition', 'key']),
    /** Null for a handler of single records. */
    size: inBatches ? wholeNumber('size', options.size ?? 500, 1, 100_000) : null,
    attempts: attempts === undefined ? Number.POSITIVE_INFINITY : wholeNumber('attempts', attempts, 1),
    deadLetters,
    skipFailed,
    timeoutMs: timeoutMs === undefined ? null : durationMs('timeoutMs', timeoutMs, 1),
    graceMs: wholeNumber('graceMs', options.graceMs ?? 20_000, 0, dayMs),
    isolation: oneOf('isolation', options.isolation ?? 'committed', ['committed', 'uncommitted']),
    instanceId: instanceId === undefined ? null : shortName('static member', instanceId),
    sessionTimeoutMs: wholeNumber('sessionTimeoutMs', options.sessionTimeoutMs ?? 30_000, 100, dayMs),
    assignor: options.assignor === undefined ? null : oneOf('assignor', options.assignor, assignors),
    protocol,
    transactional,
    signal: checkSignal(options.signal),
    backoff,
    onAssigned,
    onRevoked,
    onError,
  }
}
