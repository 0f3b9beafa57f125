/** The record headers that have the options of one job, each a whole number in decimal digits. */
import type { RetryRules } from '../../queues/types.ts'
import type { KafkaRecord } from '../../wire/records.ts'

export const jobHeaders = {
  priority: { name: 'tidelog-priority', min: -10, max: 10 },
  attempts: { name: 'tidelog-attempts', min: 1, max: 1000 },
  backoffMs: { name: 'tidelog-backoff-ms', min: 0, max: 86_400_000 },
} as const

export type JobOption = keyof typeof jobHeaders

/** A header that is malformed or out of range counts as absent: any Kafka producer may have written it. */
export function optionOf({ headers }: Pick<KafkaRecord, 'headers'>, option: JobOption): number | undefined {
  const { name, min, max } = jobHeaders[option]
  const text = headers.findLast(({ key }) => key === name)?.value?.toString('latin1', 0, 16)
  return text !== undefined && /^-?\d{1,9}$/.test(text) && +text >= min && +text <= max ? +text : undefined
}

export function retryRulesOf(record: KafkaRecord | null): RetryRules | undefined {
  if (record === null) return undefined
  const [deliveryLimit, backoffMs] = [optionOf(record, 'attempts'), optionOf(record, 'backoffMs')]
  return (deliveryLimit ?? backoffMs) === undefined ? undefined : { deliveryLimit, backoffMs }
}

const ruleNames = [jobHeaders.attempts, jobHeaders.backoffMs].map(({ name }) => Buffer.from(name))

/** False if none of the encoded records has retry rules. This is much cheaper than decoding them. */
export const mayHaveRetryRules = (records: Buffer): boolean => ruleNames.some(name => records.includes(name))
