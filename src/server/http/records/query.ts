/** Reads the query of the routes for records. An unknown parameter is refused: a misspelt filter must not select everything. */
import type { Selection } from '../../../broker/gateway/browse/selection.ts'
import { nearestName } from '../../../config/nearest-name.ts'
import { type Search, searchFields } from '../../../io/record-scan.ts'
import type { Query } from '../paging.ts'
import { HttpProblem } from '../problem.ts'

export const searchCharsMax = 1_000
/** More than any topic has; it bounds the list that a range becomes. */
const partitionMax = 200_000

export const selectionParameters = [
  'partitions',
  'order',
  'cursor',
  'offset',
  'timeMs',
  'search',
  'match',
  'case',
  'in',
  'aborted',
] as const

export type Parameters = Readonly<Record<string, string | undefined>>

const wrong = (message: string, hint = 'see docs/http.md') => new HttpProblem('BAD_REQUEST', message, hint)

export function parametersIn(query: Query, known: readonly string[]): Parameters {
  for (const [name, value] of Object.entries(query)) {
    if (!known.includes(name)) {
      const nearest = nearestName(name, known)
      const hint = nearest === null ? `the parameters are: ${known.join(', ') || 'none'}` : `did you mean ${nearest}?`
      throw wrong(`the parameter '${name.slice(0, 100)}' is not known`, hint)
    }
    if (typeof value !== 'string') throw wrong(`${name} is given more than once`)
  }
  return query as Parameters
}

export function selectionIn(topic: string, given: Parameters): Selection {
  const { partitions, order, aborted } = given
  return {
    topic,
    partitions: partitions === undefined ? null : partitionsIn(partitions),
    isNewestFirst: choiceIn(order, 'order', ['newest', 'oldest']) === 'newest',
    from: startIn(given),
    filter: { search: searchIn(given), hidesAborted: choiceIn(aborted, 'aborted', ['show', 'hide']) === 'hide' },
  }
}

/** The first choice is the default. */
export function choiceIn<const T extends string>(value: string | undefined, name: string, choices: readonly T[]): T {
  const chosen = choices.find(choice => choice === (value ?? choices[0]))
  if (chosen === undefined) throw wrong(`${name} must be one of ${choices.join(', ')}`)
  return chosen
}

export function wholeNumberIn(value: string | undefined, name: string, min = 0, max = 1e15 - 1): number {
  const number = /^\d{1,15}$/.test(value ?? '') ? Number(value) : -1
  if (number >= min && number <= max) return number
  throw wrong(`${name} must be a whole number from ${min} to ${max}`)
}

function partitionsIn(list: string): number[] {
  const ranges = list.split(',').map(part => {
    const [, first, last = first] = /^(\d{1,6})(?:-(\d{1,6}))?$/.exec(part) ?? []
    if (Number(first) <= Number(last) && Number(last) < partitionMax) return [Number(first), Number(last)] as const
    throw wrong('partitions is not a list of partitions', 'give numbers and ranges, as in 0,2,5-9')
  })
  const all: number[] = []
  for (const [first, last] of ranges.sort(([a], [b]) => a - b)) {
    for (let index = Math.max(first, (all.at(-1) ?? -1) + 1); index <= last; index++) all.push(index)
  }
  return all
}

function startIn({ cursor, offset, timeMs }: Parameters): Selection['from'] {
  if ([cursor, offset, timeMs].filter(one => one !== undefined).length > 1) {
    throw wrong('only one of cursor, offset and timeMs may be given')
  }
  if (cursor !== undefined) return { cursor }
  if (offset !== undefined) return { offset: wholeNumberIn(offset, 'offset') }
  return timeMs === undefined ? null : { timeMs: wholeNumberIn(timeMs, 'timeMs') }
}

function searchIn({ search: text = '', match, case: letterCase, in: list }: Parameters): Search | null {
  const isPattern = choiceIn(match, 'match', ['text', 'pattern']) === 'pattern'
  const matchesCase = choiceIn(letterCase, 'case', ['ignore', 'match']) === 'match'
  const fields = [...new Set(list?.split(',').map(field => choiceIn(field, 'in', searchFields)) ?? searchFields)]
  if (text.length > searchCharsMax) throw wrong(`search has more than ${searchCharsMax} characters`)
  return text === '' ? null : { text, isPattern, matchesCase, fields }
}
