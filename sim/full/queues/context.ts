/** State that the clients of a simulated queue share: the queue's configs, the oracle, and access to the nodes. */

import type { AssembledBroker } from '../../../src/assembly/broker.ts'
import type { Prng } from '../../../src/base/prng.ts'
import type { Gateway } from '../../../src/services/gateway/gateway.ts'
import { KafkaClient, orNull } from '../kafka-client.ts'
import type { NodeIncarnation } from '../machine.ts'
import type { NodesRun } from '../run.ts'
import { QueueOracle, type QueueRules, type Stored } from './oracle.ts'

export const jobsTopic = 'jobs'
export const lettersTopic = 'dlq.jobs'
export const groupId = 'workers'

export interface QueuePlan extends QueueRules {
  readonly partitions: number
  readonly replicas: number
  readonly topicConfigs: Readonly<Record<string, string>>
  readonly lockMs: number
  readonly locksMax: number
  readonly backoffMs: number
  readonly hasTransactions: boolean
  /** Whether some jobs have a priority, or their own attempts and backoff. */
  readonly hasJobOptions?: boolean
  /** The number of workers that share syncs. They replace the others. */
  readonly sharingWorkers?: number
}

export function drawQueuePlan(prng: Prng): QueuePlan {
  return {
    partitions: prng.between(1, 4),
    replicas: 3,
    topicConfigs: {},
    isOrdered: prng.chance(0.6),
    deliveryLimit: prng.pick([2, 3, 5]),
    lockMs: prng.pick([400, 1500]),
    locksMax: prng.pick([4, 2000, 2000]),
    backoffMs: prng.pick([0, 50, 300]),
    hasTransactions: prng.chance(0.6),
  }
}

export class QueueContext {
  readonly run: NodesRun
  readonly plan: QueuePlan
  readonly client: KafkaClient
  readonly oracle: QueueOracle
  /** If true, producers and the operator stop, and workers accept every job. */
  isDraining = false
  isOver = false
  /** If true, workers take no jobs, so that a backlog grows. */
  isResting = false
  /** A node that is suffering a fault. Clients send it a disproportionate share of their requests. */
  favorite: number | null = null

  constructor(run: NodesRun, plan: QueuePlan) {
    this.run = run
    this.plan = plan
    this.client = new KafkaClient(run)
    this.oracle = new QueueOracle(plan)
  }

  get nowMs(): number {
    return this.run.scheduler.nowMs
  }

  /** Converts a wall-clock time to the simulator's time. */
  fromWallMs(wallMs: number): number {
    return this.nowMs + wallMs - this.run.scheduler.wallMs
  }

  count(what: string, by = 1): void {
    if (by > 0) this.run.count(`queues: ${what}`, by)
  }

  /** Sends a request to a random node. Resolves to null if the node did not respond. */
  atAnyNode<T>(
    what: string,
    request: (broker: AssembledBroker, incarnation: NodeIncarnation) => Promise<T>,
  ): Promise<T | null> {
    const node = this.favorite !== null && this.run.prng.chance(0.5) ? this.favorite : this.client.anyNode()
    return orNull(this.client.visit(node, what, request))
  }

  /** Sends a request through a node's gateway, as HTTP and the text protocol do. */
  throughGateway<T>(what: string, request: (gateway: Gateway) => Promise<T>): Promise<T | null> {
    return this.atAnyNode(what, broker => request(broker.gateway('User:simulated')))
  }

  stored(partition: number, { offset, value }: { offset: number; value: Buffer | null }): Stored {
    const job = this.oracle.jobs[Number(value?.toString())]
    if (job === undefined) throw new Error(`nobody added the record at ${partition}/${offset}`)
    return { job, partition, offset }
  }
}
