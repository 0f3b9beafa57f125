/** How the agent of @platformatic/kafka sends to partitions whose leaders may move. */
import type { ProduceResult, SendOptions } from '@platformatic/kafka'

type Records = SendOptions<Buffer, Buffer, Buffer, Buffer>

/**
 * Sends the messages of one partition after those of the other. @platformatic/kafka 2.12.1 groups the messages of a `send()` by leader once,
 * and retries each group whole at the leader of its first partition. When the partitions of a group no longer share a leader, every retry
 * fails, and writes again what that broker still leads. That is so with any Kafka cluster.
 */
export async function sendByPartition(
  sender: { send(records: Records): Promise<ProduceResult> },
  records: Records,
): Promise<NonNullable<ProduceResult['offsets']>> {
  const results: ProduceResult[] = []
  for (const messages of Map.groupBy(records.messages, ({ partition }) => partition).values()) {
    results.push(await sender.send({ ...records, messages }))
  }
  return results.flatMap(({ offsets = [] }) => offsets)
}
