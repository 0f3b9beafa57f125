/**
 * WriteTxnMarkers: writes commit or abort markers to partitions that this node leads. Transaction coordinators send it,
 * and so does `kafka-transactions abort` for a hanging transaction. A slow partition gets REQUEST_TIMED_OUT, and a
 * retry is safe.
 */

import { auditTopicName } from '../../cluster/commands.ts'
import { within } from '../../io/waits.ts'
import { transactionApis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { WriteTxnMarkersRequest, WriteTxnMarkersResponse } from '../../wire/messages/write-txn-markers.ts'
import { accessRules, clusterResource, permits } from '../access/api-permissions.ts'
import { auditDenial, auditResult } from '../request/audit.ts'
import { peerConnection } from '../request/context.ts'
import { handler } from '../request/handler.ts'

const waitMsMax = 5_000

export const writeTxnMarkers = handler({
  api: transactionApis.writeTxnMarkers,

  async handle({ markers }: WriteTxnMarkersRequest, context): Promise<WriteTxnMarkersResponse> {
    const { deps, principal } = context
    const rule = accessRules.writeTxnMarkers
    // Also accept ALTER on the cluster, so that administrators can run `kafka-transactions abort`.
    const isAllowed =
      permits(deps.access, principal, accessRules.electLeaders, clusterResource) ||
      deps.access.check(principal, rule, clusterResource)
    const answered = markers.map(async ({ topics, transactionResult, ...marker }) => {
      const write = async (topic: string, partition: number): Promise<KafkaErrorName> => {
        if (!isAllowed) return rule.refusal
        if (topic === auditTopicName) {
          auditDenial(context, accessRules.produce, topic)
          return 'INVALID_TOPIC_EXCEPTION'
        }
        const written = deps.transactions.writeMarker({ topic, partition }, { ...marker, isCommit: transactionResult })
        const error = (await within(deps.clock, waitMsMax, written)) ?? 'REQUEST_TIMED_OUT'
        // Markers from coordinators are not audited, because every transaction ends with them.
        if (context.connection === peerConnection) return error
        const { producerId } = marker
        auditResult(
          context,
          { event: 'transaction ended', topic, partition, producerId, isCommit: transactionResult },
          error,
        )
        return error
      }
      const results = topics.map(async ({ name, partitionIndexes }) => ({
        name,
        partitions: await Promise.all(
          partitionIndexes.map(async partitionIndex => ({
            partitionIndex,
            errorCode: kafkaErrors[await write(name, partitionIndex)],
          })),
        ),
      }))
      return { producerId: marker.producerId, topics: await Promise.all(results) }
    })
    return { markers: await Promise.all(answered) }
  },

  topicsOf: function* ({ markers }: WriteTxnMarkersRequest) {
    for (const { topics } of markers) yield* topics
  },

  failed: ({ markers }: WriteTxnMarkersRequest, error): WriteTxnMarkersResponse => ({
    markers: markers.map(({ producerId, topics }) => ({
      producerId,
      topics: topics.map(({ name, partitionIndexes }) => ({
        name,
        partitions: partitionIndexes.map(partitionIndex => ({ partitionIndex, errorCode: kafkaErrors[error] })),
      })),
    })),
  }),
})
