/**
 * The audit trail of one node, through which every event passes. It shortens the clients' text, counts what programs
 * repeat, numbers the entries and hands them to the log and the topic.
 */
import type { Clock } from '../../io/clock.ts'
import { type Actor, type AuditEntry, type AuditEvent, type AuditOutcome, isRepeated } from './events.ts'
import { RepeatCounter } from './repeat-counter.ts'

const clientIdCharsMax = 200
const changeCharsMax = 2_000
/** The text limit of repeated events: low, as any client can fill memory with them, but enough for a topic name. */
const repeatedCharsMax = 300

type Occurrence = Pick<AuditEntry, keyof Actor | 'action' | 'outcome' | 'details'>

export class AuditTrail {
  readonly #nodeId: () => number
  readonly #clock: Clock
  readonly #sinks: readonly ((entry: AuditEntry) => void)[]
  readonly #startedMs: number
  /** One counter for each action, so that a flood of denials cannot crowd out logins. */
  readonly #counters = new Map<string, RepeatCounter<Occurrence>>()
  #sequence = 0
  #isCounting = true

  constructor(nodeId: () => number, clock: Clock, sinks: readonly ((entry: AuditEntry) => void)[]) {
    this.#nodeId = nodeId
    this.#clock = clock
    this.#sinks = sinks
    this.#startedMs = Math.floor(clock.nowMs())
  }

  record({ event: action, ...given }: AuditEvent, actor: Actor, outcome: AuditOutcome = 'success'): void {
    const charsMax = isRepeated(action) ? repeatedCharsMax : changeCharsMax
    const { listener, address } = actor
    const principal = shortened(actor.principal, charsMax)
    const details = shortened(given, charsMax)
    const clientId = shortened(actor.clientId, clientIdCharsMax)
    const occurrence = { action, outcome, principal, listener, address, clientId, details }
    if (!isRepeated(action) || !this.#isCounting) this.#write(occurrence, 1)
    // The keys leave out the client id, because some clients invent one for each connection.
    else
      this.#counterOf(action).count(
        `${listener} ${address} ${principal}`,
        outcome + JSON.stringify(details),
        occurrence,
      )
  }

  /** Writes all counts. Later events are written one by one, because the process may end before a timer fires. */
  stop(): void {
    this.#isCounting = false
    for (const counter of this.#counters.values()) counter.close()
    this.#counters.clear()
  }

  #counterOf(action: string): RepeatCounter<Occurrence> {
    let counter = this.#counters.get(action)
    if (counter === undefined) {
      counter = new RepeatCounter(this.#clock, (one, count) => this.#write(one, count), overflowOf)
      this.#counters.set(action, counter)
    }
    return counter
  }

  #write(occurrence: Occurrence, count: number): void {
    const sequence = ++this.#sequence
    const id = `${this.#nodeId()}-${this.#startedMs}-${sequence}`
    const entry = { ...occurrence, id, sequence, timeMs: Math.floor(this.#clock.nowMs()), count }
    for (const sink of this.#sinks) sink(entry)
  }
}

function overflowOf(occurrence: Occurrence, namesClient: boolean): Occurrence {
  const unnamed = { principal: null, listener: null, address: '', clientId: null }
  return { ...occurrence, ...(!namesClient && unnamed), details: { overflow: true } }
}

function shortened<T>(value: T, charsMax: number): T {
  if (typeof value === 'string') return (value.length > charsMax ? `${value.slice(0, charsMax)}…` : value) as T
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(item => shortened(item, charsMax)) as T
  const short: Record<string, unknown> = {}
  for (const name in value) short[shortened(name, charsMax)] = shortened(value[name], charsMax)
  return short as T
}
