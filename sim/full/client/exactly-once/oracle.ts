/** Compares what transactional programs were told with the committed records. It knows nothing of the client's internals. */
import { kindOf } from '../producer.ts'

type Broken = (kind: string, text: string) => void

export interface Attempted {
  readonly name: string
  /** Each is unique in the run. */
  readonly values: string[]
  /** If the process crashes, it stays `aborted` until the callback has returned, and `unknown` after that. */
  outcome: 'committed' | 'aborted' | 'unknown'
}

/** `committed` has the values of all topics to which the transactions wrote. */
export function checkTransactions(attempted: readonly Attempted[], committed: readonly string[], broken: Broken): void {
  const times = tally(committed)
  for (const { name, values, outcome } of attempted) {
    const visible = values.filter(value => times.has(value)).length
    const found = `${name} is ${outcome}, and ${visible} of its ${values.length} records are visible`
    if (outcome === 'aborted' && visible > 0) broken('aborted transaction is visible', found)
    else if (visible > 0 && visible < values.length) broken('torn transaction', found)
    else if (outcome === 'committed' && visible < values.length) broken('lost transaction', found)
  }
  const known = new Set(attempted.flatMap(({ values }) => values))
  for (const [value, count] of times) {
    if (!known.has(value)) broken('invented', value)
    if (count > 1) broken('duplicate', `${value} is committed ${count} times`)
  }
}

export interface Processed {
  readonly inputs: readonly string[]
  /** An output and a dead letter have the value of their input. */
  readonly outputs: readonly string[]
  readonly deadLetters: readonly string[]
}

export function unprocessed({ inputs, outputs, deadLetters }: Processed): string[] {
  const results = new Set([...outputs, ...deadLetters])
  return inputs.filter(value => !results.has(value))
}

/** `failed` has the inputs for which a handler has failed at least once. */
export function checkProcessed(processed: Processed, failed: ReadonlySet<string>, broken: Broken): void {
  const { outputs, deadLetters } = processed
  const inputs = new Set(processed.inputs)
  for (const value of unprocessed(processed)) broken('lost output', value)
  for (const [value, count] of tally([...outputs, ...deadLetters])) {
    if (!inputs.has(value)) broken('aborted read', `${value} has a result, and is no committed input`)
    if (count > 1) broken('duplicate output', `${value} has ${count} outputs or dead letters`)
  }
  for (const value of outputs)
    if (kindOf(value) === 'poison') broken('aborted transaction is visible', `the handler of ${value} always throws`)
  for (const value of deadLetters) if (!failed.has(value)) broken('wrong dead letter', value)
}

function tally(values: readonly string[]): Map<string, number> {
  const times = new Map<string, number>()
  for (const value of values) times.set(value, (times.get(value) ?? 0) + 1)
  return times
}
