/** Maps errors in transactional responses to ones that the client understands. */
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'

/** A fenced producer gets INVALID_PRODUCER_EPOCH if its request version predates PRODUCER_FENCED. */
export function forVersion(error: KafkaErrorName, knowsFencing: boolean): KafkaErrorName {
  return error === 'PRODUCER_FENCED' && !knowsFencing ? 'INVALID_PRODUCER_EPOCH' : error
}

/**
 * Maps the error of a request that failed as a whole. A timeout becomes COORDINATOR_LOAD_IN_PROGRESS, which all clients
 * retry; many treat REQUEST_TIMED_OUT as fatal (KAFKA-14417).
 */
export function ofFailure(error: KafkaErrorName): KafkaErrorName {
  return error === 'REQUEST_TIMED_OUT' ? 'COORDINATOR_LOAD_IN_PROGRESS' : error
}
