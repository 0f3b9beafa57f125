/** Compares what `produce` told its callers with the log. It knows nothing of the client's internals. */
import type { Appended } from '../../../src/clients/kafka/api/types.ts'
import { type Logs, logsOf, partitionName } from './logs.ts'

export interface Sent {
  readonly producer: string
  /** Unique in the run. */
  readonly value: string
  /** The partition that the caller named. */
  readonly partition: number | undefined
  /** It stays `unknown` if the process crashes first. */
  outcome: Appended | 'not stored' | 'unknown'
}

/** `sent` is in the order of the calls. */
export function checkProduced(
  topic: string,
  sent: readonly Sent[],
  logs: Logs,
  broken: (kind: string, text: string) => void,
): void {
  const values = new Set(sent.map(({ value }) => value))
  const places = new Map<string, string>()
  for (const [name, records] of logsOf(logs, topic)) {
    for (const { offset, value } of records) {
      const place = `${name}@${offset}`
      if (!values.has(value)) broken('invented', `${brief(value)} at ${place}`)
      if (places.has(value)) broken('duplicate', `${brief(value)} is at ${places.get(value)} and at ${place}`)
      places.set(value, place)
    }
  }
  const latest = new Map<string, number>()
  for (const { producer, value, partition, outcome } of sent) {
    const place = places.get(value)
    const found = `${brief(value)} is ${place === undefined ? 'not in the log' : `at ${place}`}`
    if (partition !== undefined && place?.startsWith(`${partitionName({ topic, partition })}@`) === false)
      broken('wrong partition', `${found}, and its call named partition ${partition}`)
    if (outcome === 'not stored' && place !== undefined) broken('refused write is visible', found)
    if (typeof outcome === 'string') continue
    const name = partitionName({ topic, partition: outcome.partition })
    if (place !== `${name}@${outcome.offset}`)
      broken(place === undefined ? 'lost write' : 'wrong offset', `${found}, confirmed at ${name}@${outcome.offset}`)
    const before = latest.get(`${producer} ${name}`) ?? -1
    if (outcome.offset < before) broken('out of order', `${found}, and an earlier record at offset ${before}`)
    latest.set(`${producer} ${name}`, outcome.offset)
  }
}

/** A value without its padding. */
export const brief = (value: string): string => value.split('|')[0] as string
