/** What tests of producing need: scripted Produce responses, the batches on the wire, and the outcomes of a call. */
import assert from 'node:assert/strict'
import { apis } from '../../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../../wire/kafka-errors.ts'
import { type BatchHeader, readBatchHeaderOfRope } from '../../../wire/record-batch.ts'
import { ProduceError } from '../api/errors.ts'
import type { Hook, Sent } from './network.ts'
import type { Rig } from './rig.ts'

type Produce = typeof apis.produce

export const range = (length: number): number[] => Array.from({ length }, (_, at) => at)

/** Answers each batch with this error, and stores none. */
export const refusing =
  (error: KafkaErrorName): Hook<Produce> =>
  ({ body }) => ({
    responses: body.topicData.map(({ name, partitionData }) => ({
      name,
      partitionResponses: partitionData.map(({ index }) => ({ index, errorCode: kafkaErrors[error], baseOffset: -1 })),
    })),
  })

/** The broker serves the request, and the connection closes before the response. */
export const losingResponse = ({ forward }: { forward(): Promise<unknown> }) => forward().then(() => 'cut' as const)

export const batchesIn = ({ body }: Sent<Produce>): BatchHeader[] =>
  body.topicData.flatMap(({ partitionData }) => partitionData.map(one => readBatchHeaderOfRope(one.records!)!))

export const sentBatches = (rig: Rig): BatchHeader[] => rig.network.sent(apis.produce).flatMap(batchesIn)

export async function failureOf(call: Promise<unknown>): Promise<ProduceError> {
  const error = await call.then(
    () => assert.fail('the call was confirmed'),
    (thrown: unknown) => thrown,
  )
  assert.ok(error instanceof ProduceError, error as Error)
  return error
}

/** `confirmed`, or the code and the records' outcomes, as in `TIMED_OUT: stored, unknown`. */
export const endOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'confirmed',
    error => {
      assert.ok(error instanceof ProduceError, error)
      return `${error.code}: ${error.outcomes.map(({ status }) => status).join(', ')}`
    },
  )
