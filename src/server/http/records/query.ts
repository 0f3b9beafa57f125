/** Parses the query parameters of the record routes. */

import { type FieldCondition, type FieldPaths, type Search, searchFields } from '../../../io/record-scan.ts'
import type { Selection } from '../../../services/gateway/browse/selection.ts'
import { choiceIn, integerIn, wrongQuery } from '../query.ts'

export const searchCharsMax = 1_000
/** The limit on the paths in `columns`, and in `where`. Each path takes one pass over a record's value. */
const pathsMax = 32
/**
 * An upper bound on partition numbers, above what any topic has. It limits the list that a range such as `0-999999`
 * expands to.
 */
const partitionMax = 200_000
/** The maximum offset or timestamp. It is low enough that adding to it stays exact. */
export const placeMax = 1e15 - 1

export const selectionParameters = [
  'partitions',
  'order',
  'cursor',
  'offset',
  'timeMs',
  'sinceMs',
  'untilMs',
  'search',
  'match',
  'case',
  'in',
  'aborted',
  'where',
] as const

export type Parameters = Readonly<Record<string, string | undefined>>

export function selectionIn(topic: string, given: Parameters): Selection {
  const { partitions, order, aborted, sinceMs, untilMs } = given
  return {
    topic,
    partitions: partitions === undefined ? null : partitionsIn(partitions),
    isNewestFirst: choiceIn(order, 'order', ['newest', 'oldest']) === 'newest',
    from: startIn(given),
    filter: {
      search: searchIn(given),
      where: conditionsIn(given['where']),
      hidesAborted: choiceIn(aborted, 'aborted', ['show', 'hide']) === 'hide',
      ...(sinceMs !== undefined && { sinceMs: integerIn(sinceMs, 'sinceMs', 0, placeMax) }),
      ...(untilMs !== undefined && { untilMs: integerIn(untilMs, 'untilMs', 0, placeMax) }),
    },
  }
}

function partitionsIn(list: string): number[] {
  const ranges = list.split(',').map(part => {
    const [, first, last = first] = /^(\d{1,6})(?:-(\d{1,6}))?$/.exec(part) ?? []
    if (Number(first) <= Number(last) && Number(last) < partitionMax) return [Number(first), Number(last)] as const
    throw wrongQuery('partitions is not a list of partitions', 'give numbers and ranges, as in 0,2,5-9')
  })
  const all: number[] = []
  for (const [first, last] of ranges.sort(([a], [b]) => a - b)) {
    for (let index = Math.max(first, (all.at(-1) ?? -1) + 1); index <= last; index++) all.push(index)
  }
  return all
}

function startIn({ cursor, offset, timeMs }: Parameters): Selection['from'] {
  if ([cursor, offset, timeMs].filter(one => one !== undefined).length > 1) {
    throw wrongQuery('only one of cursor, offset and timeMs may be given')
  }
  if (cursor !== undefined) return { cursor }
  if (offset !== undefined) return { offset: integerIn(offset, 'offset', 0, placeMax) }
  return timeMs === undefined ? null : { timeMs: integerIn(timeMs, 'timeMs', 0, placeMax) }
}

function searchIn({ search: text = '', match, case: letterCase, in: list }: Parameters): Search | null {
  const isPattern = choiceIn(match, 'match', ['text', 'pattern']) === 'pattern'
  const matchesCase = choiceIn(letterCase, 'case', ['ignore', 'match']) === 'match'
  const fields = [...new Set(list?.split(',').map(field => choiceIn(field, 'in', searchFields)) ?? searchFields)]
  if (text.length > searchCharsMax) throw wrongQuery(`search has more than ${searchCharsMax} characters`)
  return text === '' ? null : { text, isPattern, matchesCase, fields }
}

export function columnsIn(text = ''): FieldPaths[] {
  return fieldsIn(text, text.match(/[^,]+/g) ?? [], 'columns')
}

function conditionsIn(text = ''): FieldCondition[] {
  const parts = (text.match(/[^\r\n]+/g) ?? []).map(line => {
    const at = line.search(/[=~><]/)
    // Forms such as `a>=1` and `a = 1` would otherwise be read as comparisons with another text or field.
    const isOtherOperator = /^[^=~><]*(?:[! ][=~><]|[=><]=|<>)/.test(line)
    const operand = line.slice(at + 1).replace(/^\\(?=\\*[=>])/, '')
    if (at > 0 && !isOtherOperator) return { name: line.slice(0, at), operator: line[at], operand }
    throw wrongQuery(
      'where has a line that is no condition',
      'give a field, one of = ~ > <, and a text, without spaces between them, as in total>100; put \\ before a text that begins with = or >',
    )
  })
  const fields = fieldsIn(
    text,
    parts.map(({ name }) => name),
    'where',
  )
  return parts.map(({ operator, operand }, at) => ({ field: fields[at], operator, operand }) as FieldCondition)
}

function fieldsIn(text: string, names: readonly string[], parameter: string): FieldPaths[] {
  if (text.length > searchCharsMax) throw wrongQuery(`${parameter} has more than ${searchCharsMax} characters`)
  const fields = names.map(name => name.split('|'))
  if (fields.flat().length > pathsMax) throw wrongQuery(`${parameter} has more than ${pathsMax} paths`)
  return fields
}
