/** Reads the options of one job from its record's headers. */

import type { RecordIterator } from '../../log/compaction/record-iterator.ts'
import type { RetryRules } from '../../queues/types.ts'
import { type JobOption, jobOptions } from '../../wire/job-options.ts'

/** A header that is malformed or out of range counts as absent: any Kafka producer may have written it. */
export function optionOf(record: RecordIterator, option: JobOption): number | undefined {
  const { header, min, max } = jobOptions[option]
  const text = record.headerText(header, 16)
  const value = text !== undefined && /^-?\d{1,9}$/.test(text) ? Number(text) : Number.NaN
  return value >= min && value <= max ? value : undefined
}

export function retryRulesOf(record: RecordIterator | null): RetryRules | undefined {
  if (record === null) return undefined
  const deliveryLimit = optionOf(record, 'attempts')
  const backoffMs = optionOf(record, 'backoffMs')
  return (deliveryLimit ?? backoffMs) === undefined ? undefined : { deliveryLimit, backoffMs }
}

const ruleNames = [jobOptions.attempts, jobOptions.backoffMs].map(({ header }) => Buffer.from(header))

/** False if none of the encoded records has retry rules. This is much cheaper than decoding them. */
export const mayHaveRetryRules = (records: Buffer): boolean => ruleNames.some(name => records.includes(name))
