/**
 * Some errors blame a producer for what the partition's log has or lacks, and clients take them for fatal. A leader that
 * was replaced without knowing it has an old log, so it must confirm with a quorum that it still leads.
 */
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { PartitionApi, Refused, Storage } from './storage.ts'

/** The errors that later batches can make untrue. A fenced producer or coordinator stays fenced. */
const dependsOnLog: ReadonlySet<KafkaErrorName> = new Set(['OUT_OF_ORDER_SEQUENCE_NUMBER', 'INVALID_TXN_STATE'])

/** This attempt wrote nothing, so the broker may ask the current leader itself, as in any planned move. */
const unconfirmed: Refused = {
  error: 'NOT_LEADER_OR_FOLLOWER',
  message: 'another node may lead this partition',
  mayResend: true,
}

/** Returns `refusal` if it is certain, and otherwise an error after which the client retries at the current leader. */
export function confirmedRefusal(
  refusal: Refused,
  partition: Pick<PartitionApi, 'isIrreplaceable' | 'leaderEpoch'>,
  node: Pick<Storage, 'catchUp'>,
): Refused | Promise<Refused> {
  if (!dependsOnLog.has(refusal.error) || partition.isIrreplaceable) return refusal
  const { leaderEpoch } = partition
  // Defer to a microtask, because the caller may run inside a step of the replication core.
  return Promise.resolve()
    .then(() => node.catchUp())
    .then(isCurrent => (isCurrent && partition.leaderEpoch === leaderEpoch ? refusal : unconfirmed))
}
