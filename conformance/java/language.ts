/** Java: Apache Kafka's own client, as it is and as it was before 4.0. `src` is compiled against each, `src-4` against 4.x. */

import { join } from 'node:path'
import type { AgentProgram, Folders, Language, Step } from '../harness/language.ts'
import { JAVA_TOOLS, javaStep, whyTooOld } from './maven.ts'

/** A version of kafka-clients, and the pom.xml that pins it. */
const LINES = [
  { version: '4.4.0', pom: 'kafka-clients-4.xml', main: 'Agent4', more: ['src-4'], speaks: ['consumer', 'share'] },
  { version: '3.9.2', pom: 'kafka-clients-3.xml', main: 'Agent', more: [], speaks: [] },
] as const

export const language: Language = {
  name: 'Java',
  tools: JAVA_TOOLS,
  missing: whyTooOld,
  prepare: folders => LINES.map(line => prepared(line, folders)),
  agents: folders => LINES.map(line => agent(line, folders)),
}

const argumentsOf = (line: (typeof LINES)[number], { cache }: Folders): string =>
  join(cache, `kafka-clients-${line.version}.args`)

const prepared = (line: (typeof LINES)[number], folders: Folders): Step =>
  javaStep(folders, line.pom, argumentsOf(line, folders), ...line.more.map(name => join(folders.source, name)))

const agent = (line: (typeof LINES)[number], folders: Folders): AgentProgram => ({
  client: 'kafka-clients',
  version: line.version,
  speaks: line.speaks,
  command: [
    'java',
    `@${argumentsOf(line, folders)}`,
    '-Xmx128m',
    '-Dorg.slf4j.simpleLogger.defaultLogLevel=error',
    line.main,
  ],
})
