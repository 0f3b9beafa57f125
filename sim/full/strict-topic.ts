/**
 * A topic with `min.insync.replicas=3`, which is writable only while all nodes are up. When a node fails, the others
 * hold batches that can be neither committed nor truncated until it returns. The topic is never read: the point is that
 * everything else keeps working.
 */
import type { Feature, NodesCluster } from './cluster.ts'
import { KafkaGateway, notIdempotent } from './kafka-gateway.ts'

const topic = 'strict'
const pauseMs = 5

export function strictTopic(cluster: NodesCluster): Feature {
  return {
    async begin() {
      await cluster.createTopic(topic, 1, { 'min.insync.replicas': '3' })
      writeStrictly(new KafkaGateway(cluster, topic, 1))
    },
    async finish() {},
  }
}

/** Sends batches until the run ends. Those with acks=0 are appended even when replicas are missing. */
function writeStrictly(gateway: KafkaGateway): void {
  let serial = 0
  const send = () => {
    gateway.after(pauseMs, send)
    gateway.findWriter(gateway.prng.pick(gateway.nodes), 0, writer => {
      if (writer === null) return
      gateway.produce(
        writer,
        { ...notIdempotent, partition: 0, acks: gateway.prng.pick(['all', 0]), serials: [++serial] },
        () => {},
      )
    })
  }
  send()
}
