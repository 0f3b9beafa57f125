/**
 * Changes dynamic broker configs: those of this node, or the cluster-wide defaults if the resource name is empty. A
 * change is conditional on the version of the stored configs, and is retried if a concurrent change came first.
 */

import { clusterWide, type StoredBrokerConfigs, withScope } from '../../cluster/broker-configs.ts'
import { brokerDefinition } from '../../config/config-definitions.ts'
import { conflictIn } from '../../config/configs.ts'
import { dynamicConfigsByName } from '../../config/dynamic-config-list.ts'
import { whyNotDynamic, withDynamic } from '../../config/dynamic-configs.ts'
import { dynamicConfigsOf } from '../../engine/api/broker-config-api.ts'
import type { RequestContext } from '../request/context.ts'
import { areEqual, type ConfigRefusal, type ConfigRules, type Configs, invalid } from './config-resources.ts'

/** Maximum number of attempts when concurrent changes conflict. */
const attemptsMax = 100

export interface BrokerChange {
  readonly isClusterWide: boolean
  readonly validateOnly: boolean
  /** Computes the new dynamic configs (of this node, or cluster-wide) from the current ones. */
  readonly apply: (before: Configs, rules: ConfigRules) => Configs | ConfigRefusal
  readonly onChanged: (before: Configs, after: Configs) => void
}

/** Applies the change. Returns null on success, or the reason for the refusal. */
export async function changeBrokerConfigs(
  change: BrokerChange,
  context: RequestContext,
): Promise<ConfigRefusal | null> {
  const { storage } = context.deps
  const brokerConfigs = storage.brokerConfigs
  const scope = change.isClusterWide ? clusterWide : storage.nodeId
  const deadlineMs = context.deadlineMs
  for (let attempt = 0; attempt < attemptsMax && context.deps.clock.monotonicMs() < deadlineMs; attempt++) {
    // Catch up with the metadata first. Otherwise a lagging node could be asked to delete a config that it has not seen
    // yet, and would report success without deleting it.
    if (!(await storage.catchUp())) continue
    const { stored } = brokerConfigs
    const before = stored.scopes.get(scope) ?? new Map<string, string>()
    const after = change.apply(before, rulesOf(change, context))
    if ('error' in after) return after
    // `kafka-reassign-partitions --verify` removes throttles whether or not they were set.
    if (areEqual(before, after)) return null
    const refusal = newConflict(stored, withScope(stored, scope, after), context)
    if (refusal !== null || change.validateOnly) return refusal
    const outcome = await brokerConfigs.change(scope, stored.version, after)
    if (outcome.ok) {
      change.onChanged(before, after)
      return null
    }
    if (outcome.error !== 'STALE') return invalid(`The change was refused: ${outcome.message}.`)
  }
  return {
    error: 'REQUEST_TIMED_OUT',
    message: 'The change was not made: the controller did not respond, or concurrent changes kept interfering.',
  }
}

function rulesOf({ isClusterWide }: BrokerChange, { deps: { configs } }: RequestContext): ConfigRules {
  return {
    check: (name, value) => whyNotDynamic(name, value, isClusterWide ? 'cluster' : 'node'),
    typeOf: name => dynamicConfigsByName.get(name)?.type,
    inherited: name =>
      (isClusterWide ? undefined : configs.dynamic.cluster.get(name)) ??
      configs.given.get(name) ??
      brokerDefinition(name)?.default ??
      undefined,
  }
}

/**
 * Returns a config conflict that the change would introduce on any node, either among the defaults or with a topic's
 * configs. Existing conflicts are ignored. The other nodes' static configs are unknown here, and are assumed to equal
 * this node's.
 */
function newConflict(
  before: StoredBrokerConfigs,
  after: StoredBrokerConfigs,
  { deps }: RequestContext,
): ConfigRefusal | null {
  const subjects = [
    { what: 'topics without config overrides', configs: new Map<string, string>() },
    ...deps.storage
      .topics()
      .flatMap(({ name, configs }) => (configs.size > 0 ? [{ what: `topic ${name}`, configs }] : [])),
  ]
  for (const { nodeId } of deps.storage.nodes()) {
    const was = dynamicConfigsOf(before, nodeId)
    const will = dynamicConfigsOf(after, nodeId)
    if (was.node === will.node && was.cluster === will.cluster) continue
    const old = withDynamic(deps.configs, was)
    const changed = withDynamic(deps.configs, will)
    for (const { what, configs } of subjects) {
      const conflict = conflictIn(changed, configs)
      if (conflict !== null && conflictIn(old, configs) === null)
        return invalid(`For ${what} on node ${nodeId}: ${conflict}`)
    }
  }
  return null
}
