/** A loop that reads, writes and commits its offsets in one transaction, while it and the broker are killed. */
import { transactionApis } from '../../src/wire/api-keys.ts'
import { eventually } from '../../test/support/waiting.ts'
import { Unsupported } from '../harness/agent.ts'
import { holds } from '../harness/expect.ts'
import { type Scenario, type Stage, unique } from '../harness/stage.ts'
import { Feed } from './feed.ts'
import { coordinatorPort, expectType, newGroup } from './new-groups.ts'
import { serves } from './served.ts'
import { committedValues, storedIn } from './stored.ts'

const partitions = 3
const rounds = 3
const limitMs = 120_000
/** A member that was killed is missed after its session of 6 s, its transaction after 10 s, which Kafka notices 10 s later. */
const goOnMs = 45_000

export const exactlyOnce: Scenario = {
  name: 'exactly once',
  about:
    'a consume-transform-produce loop outputs every record once and in order, although its process and the broker are killed',
  limitMs,
  run: stage => play(stage, 'classic'),
}

export const consumerProtocolExactlyOnce: Scenario = {
  name: 'KIP-848 EOS',
  about: "as *exactly once*, with the consumer protocol. The broker that is killed is the group's coordinator",
  needs: 'consumer',
  isOnlyByName: true,
  limitMs,
  run: stage => play(stage, 'consumer'),
}

async function play(stage: Stage, protocol: 'classic' | 'consumer'): Promise<void> {
  const { broker } = stage
  if (!(await serves(broker, transactionApis.endTxn))) throw new Unsupported('the broker has no transactions')
  const feed = await Feed.open(stage, 'exactly-once-in', partitions)
  const to = await stage.topic('exactly-once-out', partitions)
  const group = protocol === 'classic' ? unique('transform') : await newGroup(broker, protocol)
  const asked = { group, protocol, from: feed.topic, to, timeoutMs: limitMs }
  const transactionalId = unique('transform')
  const transform = async () => {
    const agent = await stage.another()
    // It is killed in the end; what it says of that is no difference.
    const over = agent.ask('transform', { ...asked, transactionalId }).catch((error: unknown) => error)
    return { agent, over }
  }

  stage.at = 'the first records'
  await feed.more()
  const first = await transform()
  await arrived(stage, to, feed, first.over)
  if (protocol !== 'classic') await expectType(broker, group, protocol)
  stage.at = 'a kill of the process'
  await feed.more()
  await first.agent.kill()
  const second = await transform()
  for (let i = 0; i < rounds; i++) await feed.more()
  await arrived(stage, to, feed, second.over)
  if (broker.restart !== null) {
    stage.at = 'a kill of the broker'
    await feed.more()
    await broker.restart(protocol === 'classic' ? broker.port : await coordinatorPort(broker, group))
    for (let i = 0; i < rounds; i++) await feed.more()
    await arrived(stage, to, feed, second.over)
  }
  await second.agent.kill()
}

/** Waits until everything has come out, and looks whether it is all in order and there once. */
async function arrived({ broker }: Stage, to: string, feed: Feed, over: Promise<unknown>): Promise<void> {
  let ended: unknown = null
  void over.then(why => {
    ended = why ?? 'by itself'
  })
  for (let partition = 0; partition < partitions; partition++) {
    // The feed is no idempotent producer: what it wrote twice has to come out twice.
    const written = await storedIn(broker, feed.topic, partition)
    const due = written.flatMap(({ records }) => records).map(({ value }) => `${value}'`)
    let found: string[] = []
    await eventually(
      goOnMs,
      'the output of all records',
      async () => {
        if (ended instanceof Unsupported) throw ended
        holds(ended === null, `the loop has ended: ${String(ended)}`)
        found = await committedValues(broker, to, partition).catch(() => [])
        return found.length >= due.length
      },
      100,
    )
    const at = found.findIndex((value, i) => value !== due[i])
    holds(at < 0, `record ${at} of partition ${partition} is ${found[at]}, and should be ${due[at] ?? 'none'}`)
  }
}
