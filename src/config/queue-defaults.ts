/** The marks by which the broker knows what was opened as a queue, and so has safer defaults than Kafka's (decision 81). */

/** A topic config, and an entry among a group's configs that clients can neither see nor set. */
export const queueMark = 'tidelog.queue'
export const expiringConfig = 'tidelog.retention.share.groups.exclude'
export const queueBackoffMs = 1_000

/** What a topic's configs say about the holds that queues have on its retention by default. */
export interface QueueHolds {
  /**
   * - `always`: it was created as a queue. It also keeps its jobs before the first queue exists.
   * - `forQueues`: the same, after a queue was deleted. Without a queue, it keeps nothing.
   * - `undecided`: release 0.9.0 may have created it as a queue.
   */
  readonly jobs: 'always' | 'forQueues' | 'undecided' | 'never'
  /** The groups with `keepUnfinished: false`, each as `listedAs` spells it. */
  readonly expiringFor: readonly string[]
  /** Whether it keeps the letters of jobs that are still dead. */
  readonly letters: boolean
}

const jobHolds: Readonly<Record<string, QueueHolds['jobs']>> = { true: 'always', deleted: 'forQueues' }

export function queueHoldsIn(overrides: ReadonlyMap<string, string>, isLinked: boolean): QueueHolds {
  const text = (name: string) => overrides.get(name)?.trim() ?? ''
  const isOn = (name: string) => text(name).toLowerCase() === 'true'
  const mark = text(queueMark)
  // A link gives each copy a `retention.bytes`, which is -1 if the source has no limit.
  const hasSizeLimit = overrides.has('retention.bytes') && text('retention.bytes') !== '-1'
  const mayBeOld = mark === '' && isOn('tidelog.share.delay.enable') && !hasSizeLimit
  // A linked topic has no queues of its own, so nothing would end its hold.
  const mayHold = !overrides.has('retention.ms') && !isLinked
  return {
    jobs: mayHold ? (jobHolds[mark] ?? (mayBeOld ? 'undecided' : 'never')) : 'never',
    expiringFor: text(expiringConfig)
      .split(',')
      .flatMap(item => item.trim() || []),
    letters: mark === 'dead-jobs' ? !isLinked : mayHold && isOn('errors.deadletterqueue.group.enable'),
  }
}

/** A group id as an item of a list config. */
export const listedAs = (groupId: string): string => groupId.replace(/[,%]|^\s|\s$/g, encodeURIComponent)

export const holdsJobsOf = ({ jobs, expiringFor }: QueueHolds, groupId?: string): boolean =>
  (jobs === 'always' || jobs === 'forQueues') && (groupId === undefined || !expiringFor.includes(listedAs(groupId)))

export const ownLetterTopicConfigs = {
  [queueMark]: 'dead-jobs',
  'cleanup.policy': 'delete',
  // Only letters that were retried or discarded expire. A shorter time would roll a segment at each retention check.
  'retention.ms': '3600000',
  'retention.bytes': '-1',
  // A letter is larger than its job, and is not compressed.
  'max.message.bytes': String(16 << 20),
} as const
