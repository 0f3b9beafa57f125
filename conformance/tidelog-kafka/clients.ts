/** The agents that the checks of this folder start. */
import { loadLanguage } from '../harness/prepare.ts'
import type { Client } from '../harness/stage.ts'

export const ours = await clientOf('javascript', 'tidelog/kafka')
export const kafkajs = await clientOf('javascript', 'kafkajs')
export const java = await clientOf('java', 'kafka-clients')

async function clientOf(folder: string, name: string): Promise<Client> {
  const { language, folders } = await loadLanguage(folder)
  const program = language.agents(folders).find(({ client }) => client === name)!
  return { program, folder: folders.source, language: language.name, version: program.version ?? '' }
}
