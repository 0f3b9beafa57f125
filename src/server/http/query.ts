/** Parses query parameters. An unknown one is rejected, because a misspelt filter must not select everything. */
import { nearestName } from '../../config/nearest-name.ts'
import type { Query } from './paging.ts'
import { HttpProblem } from './problem.ts'

export const wrongQuery = (message: string, hint = 'see docs/http.md') => new HttpProblem('BAD_REQUEST', message, hint)

export function parametersIn<Name extends string>(query: Query, known: readonly Name[]): Partial<Record<Name, string>> {
  for (const [name, value] of Object.entries(query)) {
    if (!known.includes(name as Name)) {
      const nearest = nearestName(name, known)
      const hint = nearest === null ? `the parameters are: ${known.join(', ') || 'none'}` : `did you mean ${nearest}?`
      throw wrongQuery(`the parameter '${name.slice(0, 100)}' is not known`, hint)
    }
    if (typeof value !== 'string') throw wrongQuery(`${name} is given more than once`)
  }
  return query as Partial<Record<Name, string>>
}

/** Parses a parameter that must be one of `choices`. The first choice is the default. */
export function choiceIn<const T extends string>(text: string | undefined, name: string, choices: readonly T[]): T {
  const chosen = choices.find(choice => choice === (text ?? choices[0]))
  if (chosen === undefined) throw wrongQuery(`${name} must be one of ${choices.join(', ')}`)
  return chosen
}

export const flagIn = (text: string | undefined, name: string) => choiceIn(text, name, ['false', 'true']) === 'true'

export function integerIn(text: string | undefined, name: string, min = 0, max = Number.MAX_SAFE_INTEGER): number {
  const number = /^-?\d{1,16}$/.test(text ?? '') ? Number(text) : Number.NaN
  if (number >= min && number <= max) return number
  throw wrongQuery(`${name} must be a whole number from ${min} to ${max}`)
}
