/**
 * Pagination with `limit` and `after`. Any other query parameter is rejected, so that a typo is not silently ignored.
 */
import { integer, string } from '../../base/json-schema.ts'
import { nearestName } from '../../config/nearest-name.ts'
import { HttpProblem } from './problem.ts'

const limitDefault = 1_000
const limitMax = 10_000

export const pageQuery = {
  limit: { ...integer('The number of entries on the page.'), minimum: 1, maximum: limitMax, default: limitDefault },
  after: string('The `next` of the previous page.'),
}

export type Query = Readonly<Record<string, unknown>>

export interface PageParams {
  readonly limit: number
  /** The cursor from the previous page's `next`. Null for the first page. */
  readonly after: string | null
}

export interface Page<T> {
  readonly items: readonly T[]
  /** The value of `after` for the next page. Null on the last page. */
  readonly next: string | null
}

const parameters = ['limit', 'after']

export function parsePageParams(query: Query): PageParams {
  for (const name of Object.keys(query)) {
    if (parameters.includes(name)) continue
    const nearest = nearestName(name, parameters)
    const hint = nearest === null ? `there are ${parameters.join(' and ')}` : `did you mean ${nearest}?`
    throw new HttpProblem('BAD_REQUEST', `the parameter '${name.slice(0, 100)}' is not known`, hint)
  }
  const { limit = String(limitDefault), after = null } = query
  const count = typeof limit === 'string' && /^\d{1,5}$/.test(limit) ? Number(limit) : 0
  if (count < 1 || count > limitMax) {
    throw new HttpProblem('BAD_REQUEST', 'limit is not a valid number of entries', `give one from 1 to ${limitMax}`)
  }
  if (after !== null && typeof after !== 'string') {
    throw new HttpProblem(
      'BAD_REQUEST',
      'after is given more than once',
      'pass the value of `next` from the previous page',
    )
  }
  return { limit: count, after }
}

/** Returns the page that follows the name in `after`. `items` must be sorted by name. */
export function pageByName<T>(items: readonly T[], nameOf: (item: T) => string, { limit, after }: PageParams): Page<T> {
  const found = after === null ? 0 : items.findIndex(item => nameOf(item) > after)
  const from = found < 0 ? items.length : found
  const page = items.slice(from, from + limit)
  const last = page.at(-1)
  return { items: page, next: last !== undefined && from + limit < items.length ? nameOf(last) : null }
}

/** Pages by position: `after` is an index into `items`. */
export function pageByNumber<T>(items: readonly T[], { limit, after }: PageParams): Page<T> {
  const number = after === null ? -1 : /^\d{1,9}$/.test(after) ? Number(after) : null
  if (number === null) throw new HttpProblem('BAD_REQUEST', 'after is not a number', 'pass the value of `next`')
  const end = number + 1 + limit
  return { items: items.slice(number + 1, end), next: end < items.length ? String(end - 1) : null }
}
