/** Requests to a partition's leader in a cluster, where the balancer may move it at any time after a restart. */
import type { TestCluster } from '../../src/embed/cluster/cluster.ts'
import { KafkaClient } from './kafka-client.ts'
import { eventually } from './waiting.ts'

interface Place {
  readonly topic: string
  readonly partition: number
}

const settleMsMax = 30_000
const changeOfLeader = /NOT_LEADER_OR_FOLLOWER|LEADER_NOT_AVAILABLE|OFFSET_NOT_AVAILABLE/

/** Runs `read` again from its start, at the next leader, whenever it throws an error that names a change of leader. */
export async function followingLeader<T>(
  { topic, partition }: Place,
  findLeader: () => Promise<{ readonly host: string; readonly port: number }>,
  read: (client: KafkaClient) => Promise<T>,
): Promise<T> {
  const { result } = await eventually(settleMsMax, `a read at the leader of ${topic}-${partition}`, async () => {
    const { host, port } = await findLeader()
    await using client = await KafkaClient.connect(port, host)
    try {
      return { result: await read(client) }
    } catch (error) {
      if (changeOfLeader.test(String(error))) return null
      throw error
    }
  })
  return result
}

/** `followingLeader` in an embedded cluster. */
export function atLeader<T>(cluster: TestCluster, place: Place, read: (client: KafkaClient) => Promise<T>): Promise<T> {
  const findLeader = async () => {
    const [host = '', port] = cluster.brokers[(await cluster.writerOf(place.topic, place.partition)) - 1]!.split(':')
    return { host, port: Number(port) }
  }
  return followingLeader(place, findLeader, read)
}
