/** JavaScript: two libraries that are installed with the project, in the versions that package.json pins, and its own client. */
import { readFileSync } from 'node:fs'
import { version } from '../../src/platform/version.ts'
import type { AgentProgram, Language } from '../harness/language.ts'

const { devDependencies } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8')) as {
  devDependencies: Readonly<Record<string, string>>
}

const agent = (client: string, program: string, source: string): AgentProgram => ({
  client,
  version: devDependencies[client] ?? null,
  mishandlesFailover: true,
  command: [process.execPath, `${source}/${program}`],
})

export const language: Language = {
  name: 'JavaScript',
  tools: [],
  prepare: () => [],
  agents: ({ source }) => [
    agent('kafkajs', 'kafkajs.ts', source),
    { ...agent('@platformatic/kafka', 'platformatic.ts', source), speaks: ['consumer'] },
    {
      client: 'tidelog/kafka',
      version: version(),
      speaks: ['consumer'],
      command: [process.execPath, `${source}/tidelog-kafka.ts`],
    },
  ],
}
