/**
 * Checks the leader epochs of the offsets that transactions commit. If an epoch ends before its offset, the partition's
 * next owner takes the log for truncated and goes back. Few runs have a rebalance at that moment.
 */
import { apis } from '../../../../src/wire/api-keys.ts'
import { KafkaClient, orNull } from '../../kafka-client.ts'
import { type ClientNetwork, decoded } from '../network.ts'

export class CommittedEpochs {
  readonly #network: ClientNetwork
  /** The highest commit of each epoch of a partition. */
  readonly #commits = new Map<string, { topic: string; partition: number; leaderEpoch: number; offset: number }>()

  constructor(network: ClientNetwork) {
    this.#network = network
    network.exchangeListeners.push(exchange => {
      for (const { name: topic, partitions } of decoded(apis.txnOffsetCommit, exchange)?.request.topics ?? []) {
        for (const {
          partitionIndex: partition,
          committedLeaderEpoch: leaderEpoch,
          committedOffset: offset,
        } of partitions) {
          const key = `${topic} ${partition} ${leaderEpoch}`
          if (leaderEpoch >= 0 && offset > (this.#commits.get(key)?.offset ?? -1))
            this.#commits.set(key, { topic, partition, leaderEpoch, offset })
        }
      }
    })
  }

  async check(): Promise<void> {
    const { cluster } = this.#network
    const client = new KafkaClient(cluster)
    for (const { topic, partition, leaderEpoch, offset } of this.#commits.values()) {
      const request = { replicaId: -1, topics: [{ topic, partitions: [{ partition, leaderEpoch }] }] }
      for (; ; await cluster.sleep(20)) {
        const response = await orNull(client.leader(topic, partition, apis.offsetForLeaderEpoch, 3, request))
        const found = response?.topics[0]?.partitions[0]
        if (client.noting(topic, partition, found?.errorCode) !== 'NONE' || found === undefined) continue
        if (found.endOffset < offset)
          cluster.broken(
            'wrong epoch',
            `${topic}-${partition}@${offset} is committed with epoch ${leaderEpoch}, which ends at ${found.endOffset}`,
          )
        break
      }
    }
  }
}
