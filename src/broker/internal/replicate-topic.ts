/**
 * The request behind `tidelog topic config --replication-factor` and `--unassign`. Kafka's protocol can change the
 * number of replicas only by assigning specific nodes, and tidelog never rebalances a manually assigned partition.
 */

import type { ChangeOutcome } from '../../engine/api/change-outcome.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { clusterAdvice } from '../access/acl-authorizer.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { audited } from '../request/audit.ts'
import { internalHandler } from '../request/handler.ts'
import { factorProblem, fewReplicasProblem } from '../request/replica-placement.ts'
import { keepsFactor, replicateTopicApi } from './messages.ts'

const refused = (error: KafkaErrorName, message: string | null) => failureOf(replicateTopicApi, error, message)

export const replicateTopicHandler = internalHandler(
  replicateTopicApi,
  async ({ name, replicationFactor: factor, unassigns }, context) => {
    const { principal } = context
    const { storage, access } = context.deps
    const rule = accessRules.alterPartitionReassignments
    if (!access.check(principal, rule, clusterResource))
      return refused(
        rule.refusal,
        clusterAdvice(access, principal, 'this needs an ACL that allows ALTER on the cluster'),
      )
    // Catch up first, because stale metadata could make the change look unnecessary.
    if (!(await storage.catchUp())) return refused('REQUEST_TIMED_OUT', 'the broker cannot reach the controller')
    const topic = storage.topicByName(name)
    if (topic === undefined) return refused('UNKNOWN_TOPIC_OR_PARTITION', 'there is no such topic')
    const isGiven = factor !== keepsFactor
    const problem = isGiven ? (factorProblem(storage, factor) ?? fewReplicasProblem(storage, name, factor)) : null
    if (problem !== null) return refused('INVALID_REPLICATION_FACTOR', problem)
    const counts = topic.partitions.flatMap(({ assignment }) => (assignment.length > 0 ? [assignment.length] : []))
    const factorBefore = topic.replicationFactor
    const isNewFactor = isGiven && factor !== factorBefore
    // A partition's manual assignment may have more or fewer nodes than the topic's replication factor.
    const hasChanged = isNewFactor || (isGiven && counts.some(count => count !== factor))
    const event = {
      event: 'replication changed',
      topic: name,
      replicationFactor: isGiven ? factor : factorBefore,
    } as const
    let outcome: ChangeOutcome | undefined
    if (isNewFactor) outcome = await audited(context, storage.replicate(topic.id, factor), [event])
    else if (hasChanged || (unassigns && counts.length > 0))
      outcome = await audited(context, storage.unassign(topic.id), [event])
    if (outcome !== undefined && outcome.error !== 'NONE') return refused(outcome.error, outcome.message)
    return { errorCode: kafkaErrors.NONE, errorMessage: null, hasChanged, assigned: counts.length, factorBefore }
  },
)
