/** Kafka Connect, distributed and exactly once, and MirrorMaker 2: only when they are asked for by name, since they take minutes. */
import { join } from 'node:path'
import type { Folders, Language } from '../harness/language.ts'
import { JAVA_TOOLS, javaStep, whyTooOld } from '../java/maven.ts'
import { countBySource } from './distributed.ts'
import { mirrorTopics } from './mirror.ts'

const VERSION = '4.4.0'

export const language: Language = {
  name: 'Kafka Connect',
  tools: JAVA_TOOLS,
  missing: whyTooOld,
  prepare: folders => [javaStep(folders, 'pom.xml', argumentsOf(folders))],
  agents: () => [],
  checks: folders => {
    const java = [`@${argumentsOf(folders)}`, '-Xmx512m', '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn']
    return [
      {
        client: 'kafka-connect',
        version: VERSION,
        name: 'distributed, exactly.once.source.support=enabled, while the broker is killed',
        limitMs: 240_000,
        run: context => countBySource(context, java),
      },
      {
        client: 'MirrorMaker 2',
        version: VERSION,
        name: 'compacted topics with their configs',
        limitMs: 180_000,
        run: context => mirrorTopics(context, java),
      },
    ]
  },
}

const argumentsOf = ({ cache }: Folders): string => join(cache, 'connect.args')
