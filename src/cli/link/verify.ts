/** `link verify`: prints how the copies differ from their source. It exits with 0 only if it has compared everything. */
import { exitCodes } from '../../base/errors.ts'
import { messageOf } from '../../link/remote-cluster.ts'
import { Verification } from '../../link/verify/verify.ts'
import { messageCodecs } from '../../platform/compute/message-codecs.ts'
import { clock } from '../client/kafka-client.ts'
import { CliError } from '../terminal/failure.ts'
import { bytesText, counted, note, printable, write } from '../terminal/output.ts'
import { ProgressLine } from '../terminal/progress.ts'
import { type LinkFlags, matcherOf, sourceOf, targetOf, topicMatcher } from './clusters.ts'

interface VerifyFlags extends LinkFlags {
  readonly timeout: number
  readonly ignoreConfig?: readonly string[]
}

const labels = { different: 'differs', unknown: 'not compared', note: 'note' }
/** Without a terminal, progress is a line of its own at this interval. */
const logMs = 10_000

export async function verifyTopics(flags: VerifyFlags): Promise<void> {
  const source = sourceOf(flags)
  const target = targetOf(flags)
  using line = new ProgressLine()
  const found = { different: 0, unknown: 0, note: 0 }
  let bytes = 0
  let loggedMs = clock.monotonicMs()
  let printing: Promise<unknown> | undefined
  // The exit code must tell the result, even if standard output is closed.
  const print = (text: string) => {
    line.clear()
    printing = write(`${printable(text)}\n`).catch(() => undefined)
  }
  const tell = (text: string) => {
    line.tell(() => text.slice(0, (process.stderr.columns || 80) - 1))
    if (process.stderr.isTTY || clock.monotonicMs() - loggedMs < logMs) return
    loggedMs = clock.monotonicMs()
    note(text)
  }
  const verification = new Verification({
    source,
    target,
    clock,
    codecs: messageCodecs,
    timeoutMs: flags.timeout,
    hasTopic: topicMatcher(flags),
    hasGroup: matcherOf('--groups', flags.groups),
    ignoredConfigs: flags.ignoreConfig ?? [],
    onFinding({ kind, text }) {
      found[kind]++
      print(`${labels[kind]}: ${text}`)
    },
    onWait: why => tell(`waiting: ${printable(why)}`),
    onBytes(more) {
      bytes += more
      const { finished, partitions } = verification.progress
      tell(`${finished} of ${counted(partitions, 'partition')} compared, ${bytesText(bytes)} read`)
    },
  })
  await Promise.all([source.metadata([]), target.metadata([])]).catch(error => {
    throw new CliError(exitCodes.unreachable, messageOf(error))
  })
  await verification.run()

  for (const [name, { partitions, equal, compacted, expired, isLonger }] of verification.counts) {
    const parts = [name, counted(partitions, 'partition'), `${counted(equal, 'record')} equal`]
    if (compacted > 0) parts.push(`${compacted} compacted on one side`)
    if (expired > 0) parts.push(`${expired} expired here`)
    if (isLonger) parts.push('older ones are deleted at the source')
    print(parts.join('  '))
  }
  const { size } = verification.counts
  if (found.different + found.unknown === 0 && size > 0)
    print(`no difference in ${counted(size, 'topic')} and ${counted(verification.progress.groups, 'group')}`)
  await printing
  const unknown = `${counted(found.unknown, 'part')} could not be compared`
  if (found.different > 0)
    throw new CliError(
      exitCodes.runtime,
      `${counted(found.different, 'difference')}${found.unknown > 0 ? `; ${unknown}` : ''}`,
    )
  if (found.unknown > 0) throw new CliError(exitCodes.unhealthy, unknown)
  if (size === 0) throw new CliError(exitCodes.notFound, `no topic of the source matches '${flags.topics}'`)
}
