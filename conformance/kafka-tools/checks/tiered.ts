/**
 * What the tools show of a topic whose beginning lies only in an object store, at a broker of its own: where disk and store begin and end, its
 * configs, its bytes on disk, and every record.
 */
import { join } from 'node:path'
import { quick } from '../../../test/support/stored.ts'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { Tidelog } from '../../../test/support/tidelog.ts'
import { eventually } from '../../../test/support/waiting.ts'
import { holds, same } from '../../harness/expect.ts'
import type { Play } from '../play.ts'
import type { Tools } from '../tools.ts'

const MOVED_MS = 30_000
const TOPIC = 'history'
const ENTITY = ['--entity-type', 'topics', '--entity-name', TOPIC] as const
const LONG = 10_000
/** They leave the disk as soon as a newer segment is in the store, too. */
const gone = Array.from({ length: 20 }, (_, i) => `${i} `.padEnd(LONG, '.'))
const inBoth = ['in both']
const onDisk = ['on disk', 'only']
const all = [...gone, ...inBoth, ...onDisk]

export const tiered: Play = {
  name: 'kafka-get-offsets, -topics, -configs, -log-dirs, -console-consumer with tiered storage',
  limitMs: 120_000,
  async run(shared) {
    await using dir = await tempDir()
    await using tidelog = await Tidelog.start({
      dataDir: join(dir.path, 'data'),
      set: { ...quick, 'log.segment.delete.delay.ms': 0 },
      flags: ['--store', join(dir.path, 'store')],
    })
    await using tools = shared.at(tidelog.address)
    const tiering = ['remote.storage.enable=true', 'local.retention.ms=1'].flatMap(config => ['--config', config])
    await tools.ok('kafka-topics', ['--create', '--topic', TOPIC, ...tiering])
    await configs(tools)
    await borders(tools)
    await bytesOnDisk(tools)
    const bounds = ['--max-messages', `${all.length}`, '--timeout-ms', '10000']
    const read = await tools.ok('kafka-console-consumer', ['--topic', TOPIC, '--from-beginning', ...bounds])
    same('the records from the beginning', read.trimEnd().split('\n'), all)
  },
}

async function configs(tools: Tools): Promise<void> {
  const [head = ''] = (await tools.ok('kafka-topics', ['--describe', '--topic', TOPIC])).split('\n')
  for (const config of ['remote.storage.enable=true', 'local.retention.ms=1'])
    holds(head.includes(config), `the description lacks ${config}: ${head}`)
  const described = await tools.ok('kafka-configs', ['--describe', ...ENTITY, '--all'])
  const due = [
    'remote.storage.enable=true sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:remote.storage.enable=true',
    'local.retention.ms=1 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:local.retention.ms=1, DEFAULT_CONFIG:log.local.retention.ms=-2}',
    'local.retention.bytes=-2 sensitive=false synonyms={DEFAULT_CONFIG:log.local.retention.bytes=-2}',
    'remote.log.copy.disable=false ',
    'remote.log.delete.on.disable=false ',
  ]
  for (const line of due) holds(described.includes(`\n  ${line}`), `the configs lack ${line}: ${described}`)
  const refused = [
    'local.retention.ms=999999999999',
    // Nothing could leave the disk any more, so that local retention must be that of the topic.
    'remote.log.copy.disable=true',
  ]
  for (const wrong of refused) await refuses(tools, wrong)
}

const refuses = (tools: Tools, config: string) =>
  tools.refused('kafka-configs', ['--alter', ...ENTITY, '--add-config', config], /InvalidConfigurationException/)

async function borders(tools: Tools): Promise<void> {
  /** Null where there is none: the tool leaves such partitions out. */
  const at = async (time: string) => {
    const told = await tools.ok('kafka-get-offsets', ['--topic', TOPIC, '--time', time])
    return told.trim() === '' ? null : Number(told.trim().split(':')[2])
  }
  const found = async () => {
    const offsets: (number | null)[] = []
    for (const time of ['earliest', 'earliest-local', 'latest-tiered', 'earliest-pending-upload', 'latest'])
      offsets.push(await at(time))
    return offsets
  }
  const produce = (values: readonly string[]) =>
    tools.ok('kafka-console-producer', ['--topic', TOPIC], `${values.join('\n')}\n`)
  same('the borders of an empty topic', await found(), [0, 0, null, 0, 0])

  const newest = gone.length
  const end = gone.length + inBoth.length
  await produce(gone)
  await eventually(MOVED_MS, 'the first upload', async () => (await at('latest-tiered')) === newest - 1)
  await produce(inBoth)
  await eventually(MOVED_MS, 'the second upload', async () => (await at('latest-tiered')) === end - 1)
  await eventually(MOVED_MS, 'that records leave the disk', async () => (await at('earliest-local')) === newest)

  const noMore = ['--add-config', 'remote.log.copy.disable=true', '--delete-config', 'local.retention.ms']
  await tools.ok('kafka-configs', ['--alter', ...ENTITY, ...noMore])
  await produce(onDisk)
  same('the borders', await found(), [0, newest, end - 1, end, all.length])
  // What is in the store would have to be deleted.
  await refuses(tools, 'remote.storage.enable=false')
}

/** Kafka counts what is on the disk, and nothing of the store. */
async function bytesOnDisk(tools: Tools): Promise<void> {
  const told = await tools.ok('kafka-log-dirs', ['--describe', '--topic-list', TOPIC])
  const [, size] = /"partition":"history-0","size":(\d+)/.exec(told) ?? []
  holds(size !== undefined && Number(size) > 0 && Number(size) < LONG, `the folders are described as ${told}`)
}
