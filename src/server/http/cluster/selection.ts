/** The query of these routes, and what the caller may see. */
import { accessRules, clusterResource } from '../../../broker/access/api-permissions.ts'
import type { Topic } from '../../../engine/api/storage.ts'
import type { Query } from '../paging.ts'
import { HttpProblem } from '../problem.ts'
import type { Seen } from '../subject.ts'

export const clusterRule = accessRules.describeLogDirs

export const maySeeCluster = ({ gateway }: Seen) => gateway().refusal(clusterRule, clusterResource) === null

/** Refuses other parameters, and one that is given twice. */
export function parametersOf<Name extends string>(query: Query, known: readonly Name[]): Partial<Record<Name, string>> {
  for (const [name, value] of Object.entries(query)) {
    const hint = known.length === 0 ? 'this path has no parameters' : `there are ${known.join(', ')}`
    if (!known.includes(name as Name))
      throw new HttpProblem('BAD_REQUEST', `the parameter '${name.slice(0, 100)}' is not known`, hint)
    if (typeof value !== 'string')
      throw new HttpProblem('BAD_REQUEST', `${name} is given more than once`, 'give it once')
  }
  return query as Partial<Record<Name, string>>
}

export function wholeNumber(name: string, text: string, min: number, max: number): number {
  const number = /^\d{1,10}$/.test(text) ? Number(text) : -1
  if (number >= min && number <= max) return number
  throw new HttpProblem('BAD_REQUEST', `${name} is not a valid number`, `give one from ${min} to ${max}`)
}

/** The named topic; without a name, all that the caller may describe, except the internal ones. */
export function selectTopics({ see }: Seen, name: string | undefined): readonly Topic[] {
  const overview = see()
  if (name === undefined) return overview.topics().filter(({ internal }) => !internal)
  const topic = overview.topic(name)
  if (topic !== null) return [topic]
  throw new HttpProblem('UNKNOWN_TOPIC', `there is no topic '${name.slice(0, 250)}'`, '/api/v1/topics lists them all')
}
