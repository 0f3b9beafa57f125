/**
 * Per-API request statistics: counts, latencies and errors. They are plain counters, updated for every request and read
 * for metrics and displays.
 */

import { Histogram, latencyBoundsMs } from '../../base/histogram.ts'
import type { Api } from '../../wire/api-keys.ts'
import { addCounts, EncodedArray } from '../../wire/encoded-array.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { StructNode, TypeNode } from '../../wire/messages/schema.ts'

export interface ApiStats {
  readonly api: string
  /** Latency from the request's arrival to its response, including any wait that the request asked for. */
  readonly ms: Histogram
  /** Error counts by Kafka error name. One response can add an error for each of its partitions. */
  readonly errors: Map<string, number>
}

export class RequestStats {
  readonly #byKey = new Map<number, CountedApiStats>()

  /** Records one request. `response` is null if it has no response. */
  note(api: Api, response: unknown, ms: number): void {
    let counted = this.#byKey.get(api.key)
    if (counted === undefined) {
      counted = { api: api.name, ms: new Histogram(latencyBoundsMs), errors: new Map(), count: errorsIn(api) }
      this.#byKey.set(api.key, counted)
    }
    counted.ms.record(ms)
    if (response !== null) counted.count(response, counted.errors)
  }

  /** Returns the statistics of all APIs that have had requests, sorted by name. */
  all(): readonly ApiStats[] {
    return [...this.#byKey.values()].sort((a, b) => (a.api < b.api ? -1 : 1))
  }
}

interface CountedApiStats extends ApiStats {
  readonly count: CountErrors
}

type CountErrors = (value: unknown, into: Map<string, number>) => void

/**
 * Builds a function that counts a response's error codes. It is derived from the message schema, and visits only the
 * fields that can contain one.
 */
function errorsIn(api: Api): CountErrors {
  return errorCounter(api.response.body) ?? (() => undefined)
}

/** Returns null for a type that contains no error code. */
export function errorCounter(type: TypeNode): CountErrors | null {
  if (type.kind === 'array') {
    const count = errorCounter(type.element)
    if (count === null) return null
    return (value, into) => {
      if (value instanceof EncodedArray) addCounts(value.errors, into)
      else for (const item of (value as readonly unknown[] | null) ?? []) count(item, into)
    }
  }
  return type.kind === 'struct' ? countInStruct(type) : null
}

const codeNames: ReadonlySet<string> = new Set(['errorCode', 'acknowledgeErrorCode'])

function countInStruct({ fields }: StructNode): CountErrors | null {
  const codes = fields.filter(({ name, type }) => codeNames.has(name) && type.kind === 'int16').map(({ name }) => name)
  const nested = fields.flatMap(({ name, type }) => {
    const count = errorCounter(type)
    return count === null ? [] : [{ name, count }]
  })
  if (codes.length === 0 && nested.length === 0) return null
  return (value, into) => {
    if (value === null || value === undefined) return
    for (const name of codes) {
      const code = (value as Readonly<Record<string, number | undefined>>)[name] ?? 0
      if (code !== 0) note(into, code)
    }
    for (const { name, count } of nested) count((value as Readonly<Record<string, unknown>>)[name], into)
  }
}

function note(errors: Map<string, number>, code: number): void {
  const name = kafkaErrorName(code)
  errors.set(name, (errors.get(name) ?? 0) + 1)
}
