/**
 * Fault injection: lets a test trigger the failures that clients occasionally see from a network or a broker.
 *
 * A fault rule applies to one API or all, and may be limited to a client id, a topic, a partition and a number of
 * requests. If several rules match a request, the oldest applies.
 */

import type { ConnectionContext } from '../broker/request/context.ts'
import type { Call, FaultVerdict, Intercept } from '../broker/request/intercept.ts'
import { nearestName } from '../config/nearest-name.ts'
import type { Clock } from '../io/clock.ts'
import { apiList } from '../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../wire/kafka-errors.ts'
import { shown, wrongUse } from './failure.ts'
import { unknownNames } from './options.ts'
import { canLimit, failMatching, isAbout, type Matches } from './partition-faults.ts'

/** What happens to a request: at least one of `error`, `delayMs`, `drop` and `loseResponse`. */
export interface Fault {
  /**
   * The request is not handled. It fails with this Kafka error, for each topic and partition if the API has such error
   * fields.
   */
  readonly error?: Exclude<KafkaErrorName, 'NONE'>
  /**
   * Delays the request, and later ones on its connection, by this long. It is then handled, unless `error` or `drop` is
   * set.
   */
  readonly delayMs?: number
  /** Closes the connection without handling the request or responding. */
  readonly drop?: boolean
  /** Handles the request, and then closes the connection without responding. */
  readonly loseResponse?: boolean
  /** Restricts the fault to clients with this `client.id`. */
  readonly clientId?: string
  /** Restricts the fault to requests about this topic. An `error` then fails only this topic, and the rest is handled. */
  readonly topic?: string
  /** Like `topic`, for the partitions with this index. */
  readonly partition?: number
  /** The fault ends after this many requests. The default is 1 for `once`, and no limit for `always`. */
  readonly times?: number
}

/** A handle to an installed fault. */
export interface FaultRule {
  /** How many requests the fault has affected. */
  readonly met: number
  /** Removes the fault. */
  remove(): void
}

interface Rule {
  readonly api: string
  readonly fault: Fault
  /** Null if the fault is not limited to a topic or a partition. */
  readonly matches: Matches | null
  readonly times: number
  met: number
}

/** The Kafka API that does the same as a queue's call. Its other calls meet only the faults for all APIs. */
const apiOfAction: Readonly<Record<string, string>> = {
  records: 'Produce',
  take: 'ShareFetch',
  acknowledge: 'ShareAcknowledge',
}

const everyApi = '*'
const delayMsMax = 3_600_000
const optionNames: ReadonlySet<string> = new Set([
  'error',
  'delayMs',
  'drop',
  'loseResponse',
  'clientId',
  'topic',
  'partition',
  'times',
] satisfies (keyof Fault)[])

export class Faults {
  readonly #clock: Clock
  readonly #dropConnections: () => void
  #rules: readonly Rule[] = []
  /** For each connection with a delayed request, a promise that resolves when the delay ends. */
  #held = new WeakMap<ConnectionContext, Promise<void>>()
  readonly #delays = new Set<() => void>()

  /** Created by `startBroker`. */
  constructor(clock: Clock, dropConnections: () => void) {
    this.#clock = clock
    this.#dropConnections = dropConnections
  }

  /**
   * Applies a fault to the next request of an API (`'Produce'`, `'Fetch'`, … as in Kafka's documentation; `'*'` for
   * any). A queue's calls count as `'Produce'`, `'ShareFetch'` and `'ShareAcknowledge'`.
   *
   * Throws `USAGE` for an unsupported API or an invalid fault. An option without effect gives a warning.
   */
  once(api: string, fault: Fault): FaultRule {
    return this.#add(api, fault, 1)
  }

  /** Applies a fault to every request of an API until the fault is removed or the broker is reset. */
  always(api: string, fault: Fault): FaultRule {
    return this.#add(api, fault, Number.POSITIVE_INFINITY)
  }

  /** Closes all Kafka client connections now, even with requests in flight. Clients may reconnect immediately. */
  dropConnections(): void {
    this.#dropConnections()
  }

  /** Removes all faults and releases the delayed requests. */
  clear(): void {
    this.#rules = []
    this.release()
  }

  /** @internal Releases the delayed requests. */
  release(): void {
    for (const end of this.#delays) end()
    this.#held = new WeakMap()
  }

  /** @internal `others` gets the part of a request that an error for a topic or a partition leaves over. */
  meet(call: Call, others: Intercept): ReturnType<Intercept> {
    const rule = this.#use(call.api.name, call.clientId, matches => isAbout(call, matches))
    if (rule === undefined) {
      // Wait behind a delayed request of the same connection, because a slow network does not reorder requests.
      return this.#held.get(call.connection)?.then(() => null) ?? null
    }
    const { matches } = rule
    const whole = verdictOf(rule.fault)
    const verdict =
      whole?.do === 'answer' && matches !== null ? failMatching(call, matches, whole.error, others) : whole
    const before = this.#held.get(call.connection)
    const { delayMs } = rule.fault
    if (delayMs === undefined) return before === undefined ? verdict : before.then(() => verdict)
    const held = Promise.all([before, this.#wait(delayMs)]).then(() => undefined)
    this.#held.set(call.connection, held)
    return held.then(() => {
      if (this.#held.get(call.connection) === held) this.#held.delete(call.connection)
      return verdict
    })
  }

  /** @internal Null if no fault applies. */
  meetQueueCall(action: string, topicOf: () => unknown, signal?: AbortSignal): Promise<FaultVerdict | null> | null {
    const fault = this.#use(apiOfAction[action], null, matches => matches(String(topicOf()), undefined))?.fault
    return fault === undefined ? null : this.#wait(fault.delayMs ?? 0, signal).then(() => verdictOf(fault))
  }

  #use(name: string | undefined, clientId: string | null, hasMatch: (matches: Matches) => boolean): Rule | undefined {
    const rule = this.#rules.find(
      ({ api, fault, matches }) =>
        (api === everyApi || api === name) &&
        (fault.clientId ?? clientId) === clientId &&
        (matches === null || hasMatch(matches)),
    )
    if (rule !== undefined && ++rule.met === rule.times) this.#rules = this.#rules.filter(each => each !== rule)
    return rule
  }

  #wait(delayMs: number, signal?: AbortSignal): Promise<void> {
    return new Promise(resolve => {
      const end = () => {
        timer.cancel()
        this.#delays.delete(end)
        signal?.removeEventListener('abort', end)
        resolve()
      }
      const timer = this.#clock.setTimer(delayMs, end)
      this.#delays.add(end)
      signal?.addEventListener('abort', end)
    })
  }

  #add(api: string, fault: Fault, timesDefault: number): FaultRule {
    checkApi(api)
    checkFault(fault)
    for (const problem of unknownNames(fault, optionNames, 'A fault')) throw wrongUse(problem)
    const { times = timesDefault } = fault
    const rule: Rule = { api, fault: { ...fault }, matches: matchesOf(api, fault), times, met: 0 }
    this.#rules = [...this.#rules, rule]
    const remove = () => {
      this.#rules = this.#rules.filter(each => each !== rule)
    }
    return {
      get met() {
        return rule.met
      },
      remove,
    }
  }
}

function verdictOf({ error, drop, loseResponse }: Fault): FaultVerdict | null {
  if (loseResponse === true) return { do: 'lose' }
  if (drop === true) return { do: 'drop' }
  return error === undefined ? null : { do: 'answer', error }
}

function matchesOf(api: string, fault: Fault): Matches | null {
  const [topic, partition] = (['topic', 'partition'] as const).map(option => {
    if (fault[option] === undefined || api === everyApi || canLimit(api, option)) return fault[option]
    throw wrongUse(`A fault for ${api} cannot be limited to a ${option}.`)
  })
  if (topic === undefined && partition === undefined) return null
  return (name, index) => (topic ?? name) === name && (partition ?? index) === index
}

function checkApi(api: string): void {
  const names = apiList.map(({ name }) => name)
  if (api === everyApi || names.includes(api)) return
  const nearest = typeof api === 'string' ? nearestName(api, names) : null
  throw wrongUse(`There is no API ${shown(api)}${nearest === null ? '' : `; did you mean ${nearest}?`}`)
}

function checkFault(fault: Fault): void {
  const isObject = typeof fault === 'object' && fault !== null
  const { error, delayMs, drop, loseResponse, clientId, topic, partition, times } = isObject ? fault : ({} as Fault)
  if (error === undefined && delayMs === undefined && drop !== true && loseResponse !== true) {
    const example = "{ error: 'NOT_LEADER_OR_FOLLOWER' }"
    throw wrongUse(`A fault needs an error, a delayMs, drop: true or loseResponse: true, as in ${example}.`)
  }
  if (loseResponse === true && (error !== undefined || drop === true))
    throw wrongUse('A fault with loseResponse handles the request, so it cannot have an error or drop.')
  if (error !== undefined && (!Object.hasOwn(kafkaErrors, error) || (error as string) === 'NONE')) {
    const nearest = typeof error === 'string' ? nearestName(error, Object.keys(kafkaErrors)) : null
    throw wrongUse(`There is no error ${shown(error)}${nearest === null ? '' : `; did you mean ${nearest}?`}`)
  }
  if (delayMs !== undefined && !(delayMs >= 0 && delayMs <= delayMsMax)) {
    throw wrongUse(`delayMs must be from 0 to ${delayMsMax}, not ${shown(delayMs)}.`)
  }
  if (clientId !== undefined && typeof clientId !== 'string') {
    throw wrongUse(`clientId must be a string, not ${shown(clientId)}.`)
  }
  if (topic !== undefined && (typeof topic !== 'string' || topic === ''))
    throw wrongUse(`topic must be the name of one topic, not ${shown(topic)}.`)
  for (const [name, value, min] of [
    ['partition', partition, 0],
    ['times', times, 1],
  ] as const) {
    if (value !== undefined && !(Number.isSafeInteger(value) && value >= min))
      throw wrongUse(`${name} must be a whole number from ${min} on, not ${shown(value)}.`)
  }
}
