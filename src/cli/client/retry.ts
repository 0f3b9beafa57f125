/** Decides which read failures are retried: those caused by broker restarts and leader changes. */
import { exitCodes } from '../../base/errors.ts'
import { coordinatorMoved, leaderMoved } from '../../wire/kafka-errors.ts'
import { CliError, everyError, kafkaErrorName } from '../terminal/failure.ts'

export const retryMs = 250

/** With `--follow` the limit is high enough to outlast even a slow broker restart. */
export function retriesMax({ follow }: { readonly follow: boolean }): number {
  return follow ? 1_000 : 20
}

const passing = new Set([
  ...leaderMoved,
  'FENCED_LEADER_EPOCH',
  'UNKNOWN_TOPIC_ID',
  'REPLICA_NOT_AVAILABLE',
  'KAFKA_STORAGE_ERROR',
  'UNKNOWN_LEADER_EPOCH',
  ...coordinatorMoved,
  // The client library loses track of its fetch session epoch when a partition of the session moves, and then gives up.
  'INVALID_FETCH_SESSION_EPOCH',
  'FETCH_SESSION_ID_NOT_FOUND',
])

/** Whether the error is transient, so that a retry may succeed after a metadata refresh. */
export function isTransient(error: unknown): boolean {
  const name = kafkaErrorName(error)
  if (name !== null) return passing.has(name)
  return everyError(error).some(
    each =>
      (each instanceof CliError && each.exitCode === exitCodes.unreachable) ||
      /^(?:PLT_KFK_(?:NETWORK|TIMEOUT)|E[A-Z]+)$/.test(String((each as { code?: unknown }).code)),
  )
}
