/**
 * ShareAcknowledge: a member of a share group accepts, releases, rejects or renews records that it holds. A partition's
 * acknowledgements are applied atomically, and the response waits until they are durable. The request can close a share
 * session but not open one. It needs READ on the group and on the topics.
 *
 * Version 2+ adds renewals, and the lock duration in the response.
 */
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { ShareAcknowledgeResponse } from '../../wire/messages/share-fetch.ts'
import { accessRules } from '../access/api-permissions.ts'
import { handler } from '../request/handler.ts'
import { LeaderHints } from '../request/leader-hints.ts'
import {
  acknowledge,
  acknowledgeMessageOf,
  byTopic,
  leaderOf,
  memberOf,
  partitionsOf,
  refusalOf,
  topicsOf,
} from './share-requests.ts'

export const shareAcknowledge = handler({
  api: apis.shareAcknowledge,
  topicsOf,

  async handle(request, context): Promise<ShareAcknowledgeResponse> {
    const { shareSessions, queues } = context.deps
    const member = memberOf(request, accessRules.shareAcknowledge, context)
    if ('errorCode' in member) return member
    const session = shareSessions.resume(member, request.shareSessionEpoch, null)
    if (typeof session === 'string') return refusalOf(session)
    const acknowledged = await acknowledge(session, partitionsOf(request), request, context)
    const hints = new LeaderHints(context)
    const responses = byTopic(acknowledged, one => ({
      partitionIndex: one.partition,
      errorCode: kafkaErrors[one.error],
      errorMessage: acknowledgeMessageOf(one.error),
      currentLeader: leaderOf(hints, one.error, one),
    }))
    return {
      errorCode: kafkaErrors.NONE,
      acquisitionLockTimeoutMs: queues.lockMs(member.groupId),
      responses,
      nodeEndpoints: hints.nodes?.nodeEndpoints ?? [],
    }
  },

  failed: (_request, error) => refusalOf(error),
})
