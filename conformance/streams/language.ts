/** Kafka Streams: no client to send through the scenarios, but a program of its own, while the broker is killed. */
import { join } from 'node:path'
import type { Folders, Language } from '../harness/language.ts'
import { JAVA_TOOLS, javaStep, whyTooOld } from '../java/maven.ts'
import { countExactly } from './count.ts'
import { countInStreamsGroup } from './streams-group.ts'

const VERSION = '4.4.0'

export const language: Language = {
  name: 'Kafka Streams',
  tools: JAVA_TOOLS,
  missing: whyTooOld,
  prepare: folders => [javaStep(folders, 'pom.xml', argumentsOf(folders))],
  agents: () => [],
  checks: folders => [
    {
      client: 'kafka-streams',
      version: VERSION,
      name: 'exactly_once_v2: a join, a count and a window, while the broker is killed',
      limitMs: 150_000,
      run: context => countExactly(context, programOf(folders)),
    },
    {
      client: 'kafka-streams',
      version: VERSION,
      name: 'group.protocol=streams: the same with standby tasks, while instances and the broker are killed',
      limitMs: 300_000,
      run: context => countInStreamsGroup(context, programOf(folders)),
    },
  ],
}

const programOf = (folders: Folders) => [
  `@${argumentsOf(folders)}`,
  '-Xmx256m',
  '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn',
  'StreamsProgram',
]
const argumentsOf = ({ cache }: Folders): string => join(cache, 'streams.args')
