/** The record headers that have the options of one job, each a whole number in decimal digits. */

import type { RecordIterator } from '../../log/compaction/record-iterator.ts'
import type { RetryRules } from '../../queues/types.ts'

export const jobHeaders = {
  priority: { name: 'tidelog-priority', min: -10, max: 10 },
  attempts: { name: 'tidelog-attempts', min: 1, max: 1000 },
  backoffMs: { name: 'tidelog-backoff-ms', min: 0, max: 86_400_000 },
} as const

export type JobOption = keyof typeof jobHeaders

/** A header that is malformed or out of range counts as absent: any Kafka producer may have written it. */
export function optionOf(record: RecordIterator, option: JobOption): number | undefined {
  const { name, min, max } = jobHeaders[option]
  const text = record.headerText(name, 16)
  const value = text !== undefined && /^-?\d{1,9}$/.test(text) ? Number(text) : Number.NaN
  return value >= min && value <= max ? value : undefined
}

export function retryRulesOf(record: RecordIterator | null): RetryRules | undefined {
  if (record === null) return undefined
  const [deliveryLimit, backoffMs] = [optionOf(record, 'attempts'), optionOf(record, 'backoffMs')]
  return (deliveryLimit ?? backoffMs) === undefined ? undefined : { deliveryLimit, backoffMs }
}

const ruleNames = [jobHeaders.attempts, jobHeaders.backoffMs].map(({ name }) => Buffer.from(name))

/** False if none of the encoded records has retry rules. This is much cheaper than decoding them. */
export const mayHaveRetryRules = (records: Buffer): boolean => ruleNames.some(name => records.includes(name))
