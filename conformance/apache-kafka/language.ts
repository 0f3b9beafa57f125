/** No language: what Apache Kafka answers on the wire, recorded from it (`record.ts`), and asked of the broker under test. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Api, apis, transactionApis } from '../../src/wire/api-keys.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { Unsupported } from '../harness/agent.ts'
import { Difference } from '../harness/expect.ts'
import type { CheckContext, Language } from '../harness/language.ts'
import { serves } from '../scenarios/served.ts'
import { type Block, parseScript, playScript, withGroupCoordinator } from './group-script.ts'
import { playTransactions } from './transaction-script.ts'

/** Recorded from this version. */
const VERSION = '4.4.0'
const LIMIT_MS = 90_000

/** Scripts of one kind: a folder, and who plays them. */
export interface ScriptKind {
  readonly name: string
  readonly folder: string
  /** The API without which a broker has nothing to play them with. */
  readonly api: Api
  /** Takes minutes where a broker is asked step by step. */
  readonly isLong?: boolean
  readonly play: (scripts: readonly Recorded[], context: PlayContext) => Promise<Recorded[]>
}

type PlayContext = Pick<CheckContext, 'broker' | 'unique'>

export interface Recorded {
  /** The file's name. */
  readonly name: string
  readonly blocks: readonly Block[]
}

const kind = (name: string, api: Api, play: ScriptKind['play']): ScriptKind => ({
  name,
  api,
  folder: join(import.meta.dirname, name),
  play,
})

export const scriptKinds: readonly ScriptKind[] = [
  kind('groups', apis.joinGroup, playGroups),
  kind('transactions', transactionApis.endTxn, playAllTransactions),
  { ...kind('epochs', transactionApis.endTxn, playAllTransactions), isLong: true },
]

export const language: Language = {
  name: 'Apache Kafka, recorded',
  tools: [],
  prepare: () => [],
  agents: () => [],
  checks: () =>
    scriptKinds
      .filter(({ isLong }) => isLong !== true)
      .map(each => ({
        client: 'Apache Kafka',
        version: VERSION,
        name: `recorded scripts of ${each.name}`,
        limitMs: LIMIT_MS,
        run: context => compare(each, context),
      })),
}

export function recordedScripts({ folder }: ScriptKind, part = ''): Recorded[] {
  const names = readdirSync(folder)
    .filter(name => name.endsWith('.txt') && name.includes(part))
    .sort()
  return names.map(name => ({ name, blocks: parseScript(readFileSync(join(folder, name), 'utf8')) }))
}

/** All scripts of a kind at once: what takes their time is what runs out in some of them. */
export const playAll = (kind: ScriptKind, context: PlayContext, part?: string): Promise<Recorded[]> =>
  kind.play(recordedScripts(kind, part), context)

async function playAllTransactions(scripts: readonly Recorded[], context: PlayContext): Promise<Recorded[]> {
  const { host, port } = context.broker
  const place = { host, port, unique: context.unique }
  return await Promise.all(
    scripts.map(async ({ name, blocks }) => ({ name, blocks: await playTransactions(blocks, place) })),
  )
}

async function playGroups(scripts: readonly Recorded[], context: PlayContext): Promise<Recorded[]> {
  const { host, port } = context.broker
  const topic = context.unique('scripts')
  await using client = await KafkaClient.connect(port, host)
  await client.createTopic(topic)
  return await Promise.all(
    scripts.map(async ({ name, blocks }) => {
      const group = context.unique(name)
      await withGroupCoordinator(client, group)
      return { name, blocks: await playScript(blocks, { host, port, group, topic }) }
    }),
  )
}

async function compare(kind: ScriptKind, context: CheckContext): Promise<void> {
  if (!(await serves(context.broker, kind.api))) throw new Unsupported(`the broker has no ${kind.api.name}`)
  const played = await playAll(kind, context)
  for (const [i, { name, blocks }] of recordedScripts(kind).entries()) {
    for (const [j, { lines, answers }] of blocks.entries()) {
      const now = played[i]!.blocks[j]!.answers
      if (now.join('\n') === answers.join('\n')) continue
      const at = now.findIndex((answer, k) => answer !== answers[k])
      const told = at < 0 ? 'nothing more' : now[at]
      throw new Difference(`${name}, ${lines.at(-1)}: “${told}”, and Apache Kafka says “${answers[at] ?? 'more'}”`)
    }
  }
}
