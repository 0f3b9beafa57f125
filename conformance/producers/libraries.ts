/** The libraries of the suite, and how each loses or doubles records with Apache Kafka. `docs/clients.md` tells users the same. */
import type { Cause, ClientCause, History } from './judge.ts'

export interface Library {
  readonly folder: string
  readonly client: string
  readonly idempotent: readonly ClientCause[]
  /** Further causes once the broker has refused a record, after which an idempotent producer begins a new epoch. */
  readonly afterTooLarge?: readonly ClientCause[]
  /** Null if the library is always idempotent with `acks=all`. */
  readonly plain: readonly ClientCause[] | null
}

const dropped = 'lost without a successful response'
const reused = 'lost with the sequence numbers of a recent batch'
const retried = 'doubled by a retry without idempotence'
const renumbered = 'doubled with new sequence numbers'

/** Add a cause only after a run with `PRODUCERS_BROKER=kafka` has shown it. */
export const libraries: readonly Library[] = [
  { folder: 'javascript', client: 'tidelog/kafka', idempotent: [], plain: null },
  { folder: 'javascript', client: 'kafkajs', idempotent: [dropped, reused, renumbered], plain: [dropped, retried] },
  { folder: 'javascript', client: '@platformatic/kafka', idempotent: [reused, renumbered], plain: [retried] },
  { folder: 'c', client: 'librdkafka', idempotent: [], afterTooLarge: [renumbered], plain: [retried] },
  { folder: 'java', client: 'kafka-clients', idempotent: [], plain: [retried] },
  { folder: 'go', client: 'franz-go', idempotent: [], plain: [retried] },
  { folder: 'go', client: 'sarama', idempotent: [], plain: [retried] },
]

export function causesWithKafka(
  library: Library,
  idempotent: boolean,
  histories: readonly History[],
): readonly Cause[] {
  if (!idempotent) return library.plain ?? []
  const { afterTooLarge = [] } = library
  const errors = histories.flatMap(({ attempts }) => attempts.map(({ response }) => response?.error))
  return [...library.idempotent, ...(errors.includes('MESSAGE_TOO_LARGE') ? afterTooLarge : [])]
}
