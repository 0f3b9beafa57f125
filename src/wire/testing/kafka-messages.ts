/** Kafka's own message schemas and error codes, which `npm run kafka-messages` unpacks from its released jars. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'

const folder = new URL('../../../conformance/.cache/kafka-messages/', import.meta.url)
const { TEST_KAFKA_MESSAGES } = process.env

/** For `skip` of a test. The CI scripts require the files, so that a comparison fails without them. */
export const withoutKafkaMessages =
  TEST_KAFKA_MESSAGES === 'required' || existsSync(folder) ? false : "needs Kafka's schemas: npm run kafka-messages"

type Jar = 'clients-4.3.1' | 'clients-3.9.2' | 'group-coordinator-4.3.1'

/** Returns null if that release has no such message. */
export function kafkaMessage<Schema>(jar: Jar, name: string): Schema | null {
  if (!existsSync(new URL(jar, folder))) throw new Error(`${jar} is not unpacked: npm run kafka-messages`)
  const file = new URL(`${jar}/common/message/${name}.json`, folder)
  return existsSync(file) ? JSON.parse(readFileSync(file, 'utf8').replace(/^\s*\/\/.*$/gm, '')) : null
}

/** The APIs that a Kafka broker serves, with their keys. */
export function kafkaBrokerApis(): { readonly name: string; readonly key: number }[] {
  return readdirSync(new URL('clients-4.3.1/common/message', folder)).flatMap(file => {
    const [, name = ''] = /^(\w+)Request\.json$/.exec(file) ?? []
    const request = kafkaMessage<{ apiKey: number; listeners?: string[] }>('clients-4.3.1', `${name}Request`)
    return request?.listeners?.includes('broker') ? { name, key: request.apiKey } : []
  })
}

export function kafkaErrorCodes(): Record<string, number> {
  const source = readFileSync(new URL('clients-4.3.1/org/apache/kafka/common/protocol/Errors.java', folder), 'utf8')
  return Object.fromEntries(
    [...source.matchAll(/^ +([A-Z_]+)\(\s*(-?\d+),/gm)].map(([, name, code]) => [name, Number(code)]),
  )
}
