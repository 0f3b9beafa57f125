/** Which failures of reading are worth another try: brokers are started again, and leaders move. */
import { exitCodes } from '../../base/errors.ts'
import { coordinatorMoved, leaderMoved } from '../../wire/moved-errors.ts'
import { CliError, everyError, kafkaErrorName } from '../terminal/failure.ts'

export const retryMs = 250

/** Who follows waits for a broker that is started again, however long that takes within reason. */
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
  // The client loses count of its session when a partition in it moves, and gives up.
  'INVALID_FETCH_SESSION_EPOCH',
  'FETCH_SESSION_ID_NOT_FOUND',
])

/** Worth another try after a look at who leads now. */
export function isPassing(error: unknown): boolean {
  const name = kafkaErrorName(error)
  if (name !== null) return passing.has(name)
  return everyError(error).some(
    each =>
      (each instanceof CliError && each.exitCode === exitCodes.unreachable) ||
      /^(?:PLT_KFK_(?:NETWORK|TIMEOUT)|E[A-Z]+)$/.test(String((each as { code?: unknown }).code)),
  )
}
