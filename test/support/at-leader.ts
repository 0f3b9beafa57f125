/** Requests to a partition's leader in an embedded cluster, where the balancer may move it at any time after a restart. */
import type { TestCluster } from '../../src/embed/cluster.ts'
import { KafkaClient } from './kafka-client.ts'
import { eventually } from './waiting.ts'

const settleMsMax = 30_000
const changeOfLeader = /NOT_LEADER_OR_FOLLOWER|LEADER_NOT_AVAILABLE|OFFSET_NOT_AVAILABLE/

/** Runs `read` again from its start, at the next leader, whenever it throws an error that names a change of leader. */
export async function atLeader<T>(
  cluster: TestCluster,
  { topic, partition }: { readonly topic: string; readonly partition: number },
  read: (client: KafkaClient) => Promise<T>,
): Promise<T> {
  const { result } = await eventually(settleMsMax, `a read at the leader of ${topic}-${partition}`, async () => {
    const [host = '', port] = cluster.brokers[(await cluster.writerOf(topic, partition)) - 1]!.split(':')
    await using client = await KafkaClient.connect(Number(port), host)
    try {
      return { result: await read(client) }
    } catch (error) {
      if (changeOfLeader.test(String(error))) return null
      throw error
    }
  })
  return result
}
