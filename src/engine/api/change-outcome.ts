/** The outcome of a change to the cluster metadata. */
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'

export interface ChangeOutcome {
  readonly error: KafkaErrorName
  readonly message: string | null
}
