/** Parses the queries and bodies of the routes for topics and groups, and turns the gateway's errors into responses. */

import type { Done } from '../../../engine/api/refusals.ts'
import type { Target } from '../../../services/gateway/admin/types.ts'
import { kindOfRefusal, type RefusalKind } from '../../../services/gateway/refusal-kinds.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import { HttpProblem, type ProblemCode } from '../problem.ts'
import { choiceIn, integerIn } from '../query.ts'
import { numberIn, textIn, wrongField } from '../writes/fields.ts'

export const partitionsMax = 10_000
export const targetNames = ['earliest', 'latest', 'time', 'offset', 'shift'] as const

export interface Window {
  readonly skip: number
  readonly limit: number
}

export function windowIn({ skip = '0', limit = '100' }: Partial<Record<keyof Window, string>>): Window {
  return { skip: integerIn(skip, 'skip', 0), limit: integerIn(limit, 'limit', 1, 1_000) }
}

export const within = <T>(all: readonly T[], { skip, limit }: Window) => all.slice(skip, skip + limit)

export function targetIn(query: Partial<Record<'to' | 'value', string>>, names: readonly Target['to'][]): Target {
  const to = choiceIn(query.to ?? '', 'to', names)
  if (to !== 'earliest' && to !== 'latest')
    return { to, value: integerIn(query.value, 'value', to === 'shift' ? -Number.MAX_SAFE_INTEGER : 0) }
  if (query.value !== undefined) throw wrongField('value', `does not go with to=${to}`)
  return { to }
}

export function indexesIn(text: string | undefined): number[] | undefined {
  return text?.split(',').map(one => integerIn(one, 'each of partitions', 0, 2 ** 31 - 1))
}

export function wholeIn(value: unknown, field: string, min: number, max = Number.MAX_SAFE_INTEGER): number {
  const number = numberIn(value, field, min)
  if (number === undefined) throw wrongField(field, 'is missing')
  if (number > max) throw wrongField(field, `must be at most ${max}`)
  return number
}

/** Parses a string or null. A missing field is an error, so that a forgotten field does not reset a config. */
export const textOrNullIn = (value: unknown, field: string) => (value === null ? null : textIn(value, field))

type Refusal = readonly [ProblemCode, hint: string]

const byError: Partial<Readonly<Record<KafkaErrorName, Refusal>>> = {
  INVALID_UPDATE_VERSION: ['CONFLICT', 'look at the current state, and decide again'],
  TOPIC_ALREADY_EXISTS: ['CONFLICT', 'choose another name'],
  NON_EMPTY_GROUP: ['CONFLICT', 'stop its consumers first'],
  GROUP_ID_NOT_FOUND: ['UNKNOWN_GROUP', '/api/v1/groups lists the groups'],
  THROTTLING_QUOTA_EXCEEDED: ['TOO_MANY', 'controller_mutation_rate limits such changes; try again later'],
}

const byKind: Partial<Readonly<Record<RefusalKind, Refusal>>> = {
  denied: ['NOT_ALLOWED', 'ask an administrator for that ACL'],
  unknownTopic: ['UNKNOWN_TOPIC', '/api/v1/topics lists the topics'],
  unavailable: ['UNAVAILABLE', 'try again in a moment'],
  failed: ['FAILED', "see the broker's log"],
}

/** Returns the gateway's result without `error`. Throws `HttpProblem` if the gateway returned an error. */
export async function resultOf<T extends object>(work: Promise<Done<T>>): Promise<Omit<T, 'error'>> {
  const outcome = await work
  if (outcome.error === 'NONE') {
    const { error: _, ...result } = outcome
    return result as Omit<T, 'error'>
  }
  const [code, hint] = byError[outcome.error] ??
    byKind[kindOfRefusal(outcome.error)] ?? ['BAD_REQUEST', 'correct it and try again']
  throw new HttpProblem(code, outcome.message.slice(0, 2_000), hint)
}
