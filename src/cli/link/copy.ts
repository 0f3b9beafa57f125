/** `link copy`: runs a copier, and prints its progress. */
import { exitCodes } from '../../base/errors.ts'
import { Copier, type TopicProgress } from '../../link/copier.ts'
import { messageCodecs as codecs } from '../../platform/compute/message-codecs.ts'
import { clock } from '../client/kafka-client.ts'
import { CliError } from '../terminal/failure.ts'
import { interrupted } from '../terminal/interrupt.ts'
import { counted, printable, write } from '../terminal/output.ts'
import { say } from '../terminal/say.ts'
import { type LinkFlags, matcherOf, sourceOf, targetOf, topicMatcher } from './clusters.ts'

interface CopyFlags extends LinkFlags {
  readonly replicationFactor?: number
  readonly config?: readonly (readonly [string, string])[]
}

const checkMs = 250
/** A topic whose lag alone has changed is printed this often at most. */
const repeatMs = process.stdout.isTTY ? 5000 : 60_000

export async function copyTopics(flags: CopyFlags): Promise<void> {
  const { replicationFactor = -1, config = [] } = flags
  const copier = new Copier({
    clock,
    codecs,
    source: sourceOf(flags),
    target: targetOf(flags),
    hasTopic: topicMatcher(flags),
    hasGroup: matcherOf('--groups', flags.groups),
    creation: { replicationFactor, configs: config.map(([name, value]) => ({ name, value })) },
    report: text => say(printable(text)),
  })
  const stop = new Promise<'closed'>(resolve => interrupted().addEventListener('abort', () => resolve('closed')))
  const print = progressPrinter()
  // The copy goes on if standard output is closed.
  const timer = setInterval(() => write(print(copier.progress())).catch(() => undefined), checkMs)
  const end = await Promise.race([copier.run(), stop]).finally(() => clearInterval(timer))
  copier.close()
  if (end === 'stopped') throw new CliError(exitCodes.runtime, 'no partition is left to copy; the copies are unchanged')
  if (end === 'stale')
    throw new CliError(exitCodes.runtime, 'a promoted topic lacks records of the source, and is not copied any more')
  if (end === 'promoted') await write('all topics are promoted; nothing is left to copy\n')
}

/** Returns a function that gives the lines of the topics with news. */
function progressPrinter(): (topics: readonly TopicProgress[]) => string {
  const printed = new Map<string, { line: string; state: string; hasCaughtUp: boolean; atMs: number }>()
  const lineOf = ({ name, partitions, lag, stopped, groups }: TopicProgress) => {
    if (lag === null) return ''
    const before = printed.get(name)
    const hasCaughtUp = lag === 0 || before?.hasCaughtUp === true
    const state = [partitions, stopped, groups, hasCaughtUp].join()
    const parts = [name, counted(partitions, 'partition'), `${counted(lag, 'record')} behind`, counted(groups, 'group')]
    const line = `${[...parts, ...(stopped > 0 ? [`${stopped} stopped`] : [])].join('  ')}\n`
    const atMs = clock.monotonicMs()
    if (before?.state === state && (before.line === line || atMs - before.atMs < repeatMs)) return ''
    printed.set(name, { line, state, hasCaughtUp, atMs })
    return line
  }
  return topics => topics.map(lineOf).join('')
}
