/**
 * For tests of programs that use Kafka: a whole cluster in the test's own process, and reruns under faults. See docs/embedding.md.
 * @module tidelog/testing
 */
// Provides Node's types to TypeScript programs that do not include them.
/// <reference types="node" preserve="true" />
import './embed/check-node.ts'

export { type ErrorCode, TidelogError } from './base/errors.ts'
export type { TopicOptions } from './embed/broker.ts'
export type { TestClock } from './embed/clock.ts'
export { type ClusterBroker, startCluster, type TestCluster } from './embed/cluster/cluster.ts'
export type { AddBrokerOptions, ClusterStartOptions } from './embed/cluster/cluster-options.ts'
export type { FaultKind } from './embed/reruns/fault-plan.ts'
export { type FaultReport, type UnderFaultsOptions, underFaults } from './embed/reruns/under-faults.ts'
