/** As `planned-moves.test.ts`, with a move by the balancer. It acts only after half a minute of uneven load, which is too slow for `.ci/run`. */
import { it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { createTopic, Producers, topic, waitMsMax } from '../support/js-producers.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { assertUnnoticed, countMoves, leaderHistory, repeatAfterStall, startNodes } from '../support/planned-moves.ts'
import { tempDir } from '../support/temp-dir.ts'
import { eventually } from '../support/waiting.ts'

/** 2 MB/s for each of two partitions. */
const bulk = { key: Buffer.alloc(900_000), value: 'bulk' }
const bulkEveryMs = 450

it(
  'producers are not disturbed when the balancer moves a busy partition',
  repeatAfterStall(async t => {
    await using dir = await tempDir()
    await using cluster = await startNodes(dir.path)
    await createTopic(cluster)
    // Among this many leaders, one move does not make their numbers uneven.
    await using client = await KafkaClient.connect(cluster.node(1).port)
    await client.createTopic('quiet', 60)
    await cluster.whole(waitMsMax)
    await using producers = await Producers.start(cluster.address)

    const leaders = (await leaderHistory(cluster)).map(history => history.at(-1))
    const busy = leaders.flatMap((leader, partition) => (leader === leaders[0] ? [partition] : [])).slice(0, 2)
    const kafka = new Kafka({ brokers: cluster.address.split(','), logLevel: logLevel.NOTHING })
    const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })
    t.after(() => producer.disconnect())
    await producer.connect()
    const before = await countMoves(cluster)
    const hasMoved = async () => {
      const messages = busy.map(partition => ({ ...bulk, partition }))
      // One after the other, they would keep the load of a slow machine below what the balancer notices.
      const [moves] = await Promise.all([countMoves(cluster), producer.send({ topic, messages }), sleep(bulkEveryMs)])
      return moves > before
    }
    await eventually(waitMsMax, 'a move by the balancer', hasMoved, 0)
    await assertUnnoticed(t, cluster, producers)
  }),
)
