/**
 * No language: checks of `tidelog/kafka` beside Java's client and kafkajs, and of what only Apache Kafka does. The client
 * shares its codec with the broker, so only other people's code can show a mistake that both make.
 */
import { version } from '../../src/platform/version.ts'
import type { Language } from '../harness/language.ts'
import { loadLanguage } from '../harness/prepare.ts'
import { Stage } from '../harness/stage.ts'
import { java, kafkajs, ours } from './clients.ts'
import { changeOfProtocol, rollingDeploy, staticMembers } from './groups.ts'
import { logins } from './logins.ts'
import { emptiedBatches, keys, largeBatches, oldFormats, transactionalLog } from './records.ts'

const checks: Record<string, (stage: Stage) => Promise<void>> = {
  "a rolling deploy from and to Java's consumer, with its default assignors": stage =>
    rollingDeploy(stage, java, 'default'),
  "a rolling deploy from and to Java's consumer, with RoundRobinAssignor": stage =>
    rollingDeploy(stage, java, 'roundrobin'),
  'a rolling deploy from and to kafkajs, with its default assignor': stage => rollingDeploy(stage, kafkajs, 'default'),
  'a rolling deploy from its classic protocol to KIP-848 and back': stage => changeOfProtocol(stage, ours),
  "a rolling deploy from Java's classic protocol to KIP-848 and back": stage => changeOfProtocol(stage, java),
  "static members restart beside Java's without a rebalance": staticMembers,
  "keys go to the same partitions as with Java's producer": keys,
  "a read from each offset of aborted and open transactions gives what Java's consumer gets": transactionalLog,
  'batches that cross or exceed the limit of a fetch': largeBatches,
  'a read from each offset of a log with emptied batches': emptiedBatches,
  'message formats 0 and 1': oldFormats,
  'SCRAM and PLAIN with an unusual name and password, and re-authentication': logins,
}

const { language: javaLanguage, folders: javaFolders } = await loadLanguage('java')

export const language: Language = {
  ...javaLanguage,
  name: 'tidelog/kafka beside other clients',
  prepare: () => javaLanguage.prepare(javaFolders),
  agents: () => [],
  checks: () =>
    Object.entries(checks).map(([name, check]) => ({
      client: ours.program.client,
      version: version(),
      name,
      limitMs: 240_000,
      async run({ broker, signal }) {
        await using stage = new Stage({ broker, clients: [], helper: ours, written: [], unwritten: [] }, ours)
        signal.addEventListener('abort', () => void stage.clear())
        await check(stage)
      },
    })),
}
