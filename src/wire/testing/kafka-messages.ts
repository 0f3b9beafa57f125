/** Kafka's own message schemas and error codes, which `npm run kafka-messages` unpacks from its released jars. */
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

const folder = new URL('../../../conformance/.cache/kafka-messages/', import.meta.url)
const { TEST_KAFKA_MESSAGES } = process.env

/** For `skip` of a test. The CI scripts require the files, so that a comparison fails without them. */
export const withoutKafkaMessages =
  TEST_KAFKA_MESSAGES === 'required' || existsSync(folder) ? false : "needs Kafka's schemas: npm run kafka-messages"

type Jar = 'clients-4.4.0' | 'clients-3.9.2' | 'group-coordinator-4.4.0'

/** Returns null if that release has no such message. */
export function kafkaMessage<Schema>(jar: Jar, name: string): Schema | null {
  if (!existsSync(new URL(jar, folder))) throw new Error(`${jar} is not unpacked: npm run kafka-messages`)
  const file = new URL(`${jar}/common/message/${name}.json`, folder)
  return existsSync(file) ? JSON.parse(readFileSync(file, 'utf8').replace(/^\s*\/\/.*$/gm, '')) : null
}

/** The APIs that a Kafka broker serves, with their keys. */
export function kafkaBrokerApis(): { readonly name: string; readonly key: number }[] {
  return readdirSync(new URL('clients-4.4.0/common/message', folder)).flatMap(file => {
    const [, name = ''] = /^(\w+)Request\.json$/.exec(file) ?? []
    const request = kafkaMessage<{ apiKey: number; listeners?: string[] }>('clients-4.4.0', `${name}Request`)
    return request?.listeners?.includes('broker') ? { name, key: request.apiKey } : []
  })
}

/** Read from the compiled enum, whose initializer pushes each constant's name, ordinal and code. */
export function kafkaErrorCodes(): Record<string, number> {
  const file = fileURLToPath(new URL('clients-4.4.0/org/apache/kafka/common/protocol/Errors.class', folder))
  const code = execFileSync('javap', ['-c', file], { encoding: 'utf8' })
  const constants = code.matchAll(/String ([A-Z_]+)\n.*\n +\d+: (?:iconst_|[bs]ipush +)(m?\d+)/g)
  return Object.fromEntries([...constants].map(([, name, number = '']) => [name, Number(number.replace('m', '-'))]))
}
