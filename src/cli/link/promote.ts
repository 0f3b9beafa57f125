/** `link promote`: ends the link of topics, after the source has stopped or without it. */
import { exitCodes } from '../../base/errors.ts'
import { Copier } from '../../link/copier.ts'
import { lateSincePromotion } from '../../link/late-records.ts'
import {
  catchUp,
  describeLinks,
  lateRecords,
  PromotionError,
  promote,
  retrying,
  type Waiting,
} from '../../link/promotion.ts'
import { messageOf, type RemoteCluster } from '../../link/remote-cluster.ts'
import type { LinkStatus } from '../../services/links/messages.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { CliError } from '../terminal/failure.ts'
import { counted, note, printable, tableOf, write } from '../terminal/output.ts'
import { say } from '../terminal/say.ts'
import { clock, type LinkFlags, matcherOf, sourceOf, targetOf } from './clusters.ts'
import { agoText, known } from './show.ts'

interface PromoteFlags extends LinkFlags {
  readonly now?: true
  readonly timeout: number
}

const unchanged = 'no topic was promoted'
const unfinished = 'the brokers finish each promotion that has begun; run the command again for the rest'

export async function promoteTopics(flags: PromoteFlags): Promise<void> {
  const target = targetOf(flags)
  const hasTopic = matcherOf('--topics', flags.topics)
  const waiting = { clock, timeoutMs: flags.timeout, onWait: (why: string) => say(`waiting: ${printable(why)}`) }
  const source = flags.now ? null : sourceOf(flags)
  const reach = (error: unknown) => {
    throw new CliError(exitCodes.unreachable, messageOf(error))
  }
  await target.metadata([]).catch(reach)
  const describe = async () => {
    const all = await step(
      unchanged,
      retrying(waiting, () => describeLinks(target, null)),
    )
    return all.filter(({ name }) => hasTopic(name))
  }
  const before = await describe()
  if (before.length === 0)
    throw new CliError(exitCodes.notFound, `no linked topic matches '${flags.topics}'; 'tidelog link ls' lists them`)
  if (source === null) return promoteNow(target, before, waiting)

  await source.metadata([]).catch(error => {
    const advice = 'if it is gone for good, --now promotes what has been copied'
    throw new CliError(exitCodes.unreachable, `${messageOf(error)}; ${advice}`)
  })
  const hasGroup = matcherOf('--groups', flags.groups)
  const report = (text: string) => say(printable(text))
  const copier = new Copier({ clock, source, target, hasTopic, hasGroup, creation: null, report })
  const caughtUp = await step(unchanged, catchUp(copier, waiting)).finally(() => copier.close())
  const linked = await describe()
  const chosen = linked.filter(({ name }) => copier.topics.byName.has(name))
  const promoted = await step(
    unfinished,
    promote(
      target,
      chosen.map(({ name }) => name),
      waiting,
    ),
  )
  for (const topic of chosen) {
    const { length } = caughtUp.groups.filter(({ offsets }) => offsets.some(one => one.topic === topic.name))
    await write(lineOf(topic, [`${counted(length, 'group')} ${length === 1 ? 'continues' : 'continue'}`]))
  }
  for (const remark of caughtUp.remarks) note(printable(remark))
  const missing = linked.filter(one => one.state === 'linked' && !chosen.includes(one)).map(({ name }) => name)
  const compared = new Set(Array.from(caughtUp.ends.keys(), ({ topic }) => topic.name))
  const earlier = promoted.filter(({ name }) => !compared.has(name))
  const unknown = (error: unknown) => [
    `${error instanceof PromotionError ? error.message : messageOf(error)}, so late records cannot be ruled out`,
  ]
  const late = [
    ...(await lateRecords(copier, caughtUp).catch(unknown)),
    ...(await lateSincePromotion(source, target, earlier, waiting).catch(unknown)),
  ]
  if (late.length > 0)
    throw new CliError(
      exitCodes.runtime,
      `${late.slice(0, 10).join('; ')}. The topics are promoted, and may lack these records`,
    )
  if (missing.length > 0)
    throw new CliError(
      exitCodes.runtime,
      `the source does not list ${missing.join(', ')}; --now promotes what has been copied`,
    )
}

async function promoteNow(target: RemoteCluster, topics: readonly LinkStatus[], waiting: Waiting): Promise<void> {
  const after = await step(
    unfinished,
    promote(
      target,
      topics.map(({ name }) => name),
      waiting,
    ),
  )
  for (const topic of topics) {
    const ends = after.find(({ name }) => name === topic.name)?.partitions ?? []
    const table = tableOf<LinkStatus['partitions'][number]>(
      [
        { title: 'partition', of: row => row.partition, right: true },
        { title: 'end', of: row => ends[row.partition]?.end ?? null, right: true },
        { title: 'behind', of: row => known(row.lag), right: true },
        { title: 'last copy', of: row => agoText(known(row.silentMs)) },
      ],
      topic.partitions,
    )
    await write(lineOf(topic, []) + table)
  }
}

/** `topic` is the description from before the promotion. */
function lineOf({ name, state, partitions }: LinkStatus, more: readonly string[]): string {
  if (state !== 'linked') return `${name} accepts producers; an earlier command promoted it\n`
  const open = new Set(partitions.flatMap(({ openProducers }) => openProducers))
  const bound = partitions.some(({ end }) => end < 0) ? 'at least ' : ''
  return `${[`${name} accepts producers`, ...more, `${bound}${counted(open.size, 'transaction')} aborted`].join('; ')}\n`
}

/** `outcome` says what a failure of this step leaves. */
async function step<T>(outcome: string, work: Promise<T>): Promise<T> {
  try {
    return await work
  } catch (error) {
    if (!(error instanceof PromotionError)) throw error
    const isDenied = error.errorCode === kafkaErrors.TOPIC_AUTHORIZATION_FAILED
    throw new CliError(isDenied ? exitCodes.denied : exitCodes.runtime, `${printable(error.message)}; ${outcome}`)
  }
}
