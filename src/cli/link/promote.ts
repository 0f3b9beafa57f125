/** `link promote`: ends the link of topics, after the source has stopped or without it. It warns before it promotes. */
import { exitCodes } from '../../base/errors.ts'
import { Copier } from '../../link/copier.ts'
import { lateRecordsIn, staleText } from '../../link/late-records.ts'
import { catchUp, lateRecords, PromotionError, promote, retryStep } from '../../link/promotion.ts'
import { messageOf } from '../../link/remote-cluster.ts'
import { describeLinks } from '../../link/target-links.ts'
import { compareConfigs } from '../../link/verify/configs.ts'
import { messageCodecs as codecs } from '../../platform/compute/message-codecs.ts'
import type { LinkStatus } from '../../services/links/messages.ts'
import { linkSummaryOf } from '../../services/links/summary.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { clock } from '../client/kafka-client.ts'
import { CliError } from '../terminal/failure.ts'
import { counted, printable, tableOf, write } from '../terminal/output.ts'
import { say } from '../terminal/say.ts'
import { type LinkFlags, matcherOf, sourceOf, targetOf, topicMatcher } from './clusters.ts'
import { agoText, known } from './show.ts'

interface PromoteFlags extends LinkFlags {
  readonly now?: true
  readonly dryRun?: true
  readonly timeout: number
}

const unchanged = 'no topic was promoted'
const unfinished = 'the brokers finish each promotion that has begun; run the command again for the rest'

const warn = (text: string) => say(`warning: ${printable(text)}`)

export async function promoteTopics(flags: PromoteFlags): Promise<void> {
  const target = targetOf(flags)
  const hasTopic = topicMatcher(flags)
  const waiting = { clock, timeoutMs: flags.timeout, onWait: (why: string) => say(`waiting: ${printable(why)}`) }
  const source = flags.now ? null : sourceOf(flags)
  const reach = (error: unknown) => {
    throw new CliError(exitCodes.unreachable, messageOf(error))
  }
  await target.metadata([]).catch(reach)
  const describe = () =>
    step(
      unchanged,
      retryStep(waiting, () => describeLinks(target, null)),
    )
  const all = await describe()
  const before = all.filter(({ name }) => hasTopic(name))
  if (before.length === 0)
    throw new CliError(exitCodes.notFound, `no linked topic matches '${flags.topics}'; 'tidelog link ls' lists them`)
  const isDry = flags.dryRun === true
  const finish = async (topics: readonly LinkStatus[]) => {
    for (const topic of topics) for (const text of warningsOf(topic, source === null)) warn(text)
    const names = topics.map(({ name }) => name)
    return isDry ? topics : step(unfinished, promote(target, names, waiting))
  }
  if (source === null) {
    checkExcludes(flags, all, 'linked topic')
    return printEnds(before, await finish(before), isDry)
  }

  const atSource = await source.metadata(null).catch(error => {
    const advice = 'if it is gone for good, --now promotes what has been copied'
    throw new CliError(exitCodes.unreachable, `${messageOf(error)}; ${advice}`)
  })
  checkExcludes(flags, [...all, ...atSource.topics], 'topic')
  const hasGroup = matcherOf('--groups', flags.groups)
  const report = (text: string) => say(printable(text))
  const copier = new Copier({ clock, codecs, source, target, hasTopic, hasGroup, creation: null, report })
  const caughtUp = await step(unchanged, catchUp(copier, waiting))
    .catch(async error => {
      // The error names only the first obstacle.
      const { groups, problems, remarks } = await copier.groups.copy(true)
      const active = groups.flatMap(one => (one.isActive ? `group ${one.groupId} has members at the source` : []))
      for (const text of [...active, ...problems, ...remarks]) warn(text)
      throw error
    })
    .finally(() => copier.close())
  for (const remark of caughtUp.remarks) warn(remark)
  const linked = (await describe()).filter(({ name }) => hasTopic(name))
  const chosen = linked.filter(({ name }) => copier.topics.byName.has(name))
  const lateIn = (topics: readonly LinkStatus[]) => retryStep(waiting, () => lateRecordsIn(source, target, topics))
  const obstacles: string[] = []
  for (const topic of linked) {
    const isListed = chosen.includes(topic)
    const late = isListed && topic.state === 'promoted' ? await step(unchanged, lateIn([topic])) : []
    if (late.length > 0) obstacles.push(staleText(topic.name, late))
    if (!isListed && topic.state === 'linked')
      obstacles.push(
        `the source does not list ${topic.name}; check its user's ACLs, or, if it has deleted the topic, promote that copy alone with --now`,
      )
  }
  for (const obstacle of obstacles) report(obstacle)
  if (obstacles.length > 0) throw new CliError(exitCodes.runtime, `${unchanged}; --exclude leaves a topic out`)

  const compared = {
    topic: chosen.flatMap(({ name, state }) => (state === 'linked' ? name : [])),
    group: caughtUp.groups.flatMap(({ groupId, isShare }) => (isShare ? groupId : [])),
  }
  for (const kind of ['topic', 'group'] as const) {
    const { findings } = await compareConfigs({ source, target, ignoredConfigs: [] }, kind, compared[kind])
    for (const { text } of findings) warn(text)
  }
  const promoted = await finish(chosen)
  for (const topic of chosen) {
    const { length } = caughtUp.groups.filter(({ offsets }) => offsets.some(one => one.topic === topic.name))
    await write(lineOf(topic, [`${counted(length, 'group')} ${length === 1 ? 'continues' : 'continue'}`], isDry))
  }
  if (isDry) return
  // A promotion that an earlier command began had no ends to compare until now.
  const resumed = promoted.filter(({ name }) => chosen.some(one => one.name === name && one.state === 'promoting'))
  const unknown = (error: unknown) => [
    `${error instanceof PromotionError ? error.message : messageOf(error)}, so late records cannot be ruled out`,
  ]
  const late = [...(await lateRecords(copier, caughtUp).catch(unknown)), ...(await lateIn(resumed).catch(unknown))]
  if (late.length > 0)
    throw new CliError(
      exitCodes.runtime,
      `${late.slice(0, 10).join('; ')}. The topics are promoted, and may lack these records`,
    )
}

/** A mistyped pattern, or a list with commas, would let the topics be promoted that it should leave out. */
function checkExcludes({ exclude = [] }: LinkFlags, topics: readonly { name: string | null }[], what: string): void {
  for (const pattern of exclude) {
    const matches = matcherOf('--exclude', pattern)
    if (!topics.some(({ name }) => name !== null && matches(name))) warn(`--exclude '${pattern}' matches no ${what}`)
  }
}

function* warningsOf(topic: LinkStatus, isUnplanned: boolean): Generator<string> {
  if (topic.state !== 'linked') return
  const open = openCountOf(topic)
  if (open > 0) yield `${topic.name} has ${counted(open, 'open transaction')}, which a promotion aborts`
  if (!isUnplanned) return
  const { lag, silentMs, stopped } = linkSummaryOf(topic)
  for (const { partition, reason } of stopped) yield `${topic.name}-${partition} has stopped: ${reason}`
  const lacked = lag === null ? 'an unknown number of records' : counted(lag, 'record')
  yield `${topic.name} lacks ${lacked}, and all that the source got since the last copy (${agoText(silentMs) ?? 'time unknown'})`
}

const openCountOf = ({ partitions }: LinkStatus) => new Set(partitions.flatMap(one => one.openProducers)).size

async function printEnds(topics: readonly LinkStatus[], after: readonly LinkStatus[], isDry: boolean): Promise<void> {
  for (const topic of topics) {
    const ends = after.find(({ name }) => name === topic.name)?.partitions ?? []
    const table = tableOf<LinkStatus['partitions'][number]>(
      [
        { title: 'partition', of: row => row.partition, right: true },
        { title: 'end', of: row => known(ends[row.partition]?.end ?? -1), right: true },
        { title: 'behind', of: row => known(row.lag), right: true },
        { title: 'last copy', of: row => agoText(known(row.silentMs)) },
      ],
      topic.partitions,
    )
    await write(lineOf(topic, [], isDry) + table)
  }
}

/** `topic` is the description from before the promotion. */
function lineOf(topic: LinkStatus, more: readonly string[], isDry: boolean): string {
  const { name, state, partitions } = topic
  if (state !== 'linked') return `${name} accepts producers; an earlier command promoted it\n`
  const outcome = `${name} ${isDry ? 'would accept' : 'accepts'} producers`
  const bound = partitions.some(({ end }) => end < 0) ? 'at least ' : ''
  return `${[outcome, ...more, `${bound}${counted(openCountOf(topic), 'transaction')} aborted`].join('; ')}\n`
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
