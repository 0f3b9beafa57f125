/** Prepares a running broker for each run of a test whose application starts once (decision 160). */
import { sleep } from '../../io/clock.ts'
import { nodeClock } from '../../platform/clock.ts'
import { consumerAssignment } from '../../wire/groups/consumer-protocol.ts'
import type { EmbeddedBroker } from '../broker.ts'
import { wrongUse } from '../failure.ts'
import { describeTopics, type KeptTopic } from '../kept-topics.ts'
import { lagOf } from '../lag.ts'
import type { Snapshot } from '../snapshot.ts'

const rejoinMsMax = 20_000
/** Longer than the five seconds between a client's automatic commits. */
const commitMsMax = 7000
const pollMs = 10

const inUse = new WeakSet<EmbeddedBroker>()

export class RunningBroker implements Disposable {
  readonly broker: EmbeddedBroker
  #snapshot: Snapshot | null = null
  /** The groups that had members when the run began. One that a fault has emptied is about to get them back. */
  #groups: readonly string[] = []
  /** The groups that lose their members also without a fault, because the test stops them. */
  readonly #stopped = new Set<string>()

  constructor(broker: EmbeddedBroker) {
    if (inUse.has(broker)) throw wrongUse('A broker can rerun only one test at a time.')
    inUse.add(broker)
    this.broker = broker
  }

  /** Gives the broker the data that it had before the first run, and returns its topics. */
  async reset(): Promise<ReadonlyMap<string, KeptTopic>> {
    if (this.#snapshot === null) await this.settle(false)
    this.#snapshot ??= await this.broker.snapshot()
    // Also before the first run: this restarts the fetches that are waiting, which no fault could meet.
    await this.broker.reset(this.#snapshot)
    this.#groups = (await this.#running()).map(({ groupId }) => groupId)
    return describeTopics(this.broker.engine)
  }

  /** Waits until the consumers have rejoined and committed. Otherwise the work of one run would appear in the next. */
  async settle(hasMetFault: boolean): Promise<void> {
    if (!hasMetFault) for (const id of this.#missingIn(await this.#running())) this.#stopped.add(id)
    await until(rejoinMsMax, () => this.#haveRejoined())
    await until(commitMsMax, async () => (await this.#haveRejoined()) && this.#haveCommitted())
  }

  [Symbol.dispose](): void {
    inUse.delete(this.broker)
  }

  async #haveRejoined(): Promise<boolean> {
    const running = await this.#running()
    return this.#missingIn(running).length === 0 && running.every(({ state }) => state === 'Stable')
  }

  #missingIn(running: readonly { readonly groupId: string }[]): string[] {
    return this.#groups.filter(id => !this.#stopped.has(id) && !running.some(({ groupId }) => groupId === id))
  }

  async #haveCommitted(): Promise<boolean> {
    const topics = describeTopics(this.broker.engine)
    for (const { groupId, members } of await this.#running()) {
      const assigned = members.flatMap(({ assignment }) => consumerAssignment(assignment) ?? [])
      if (assigned.every(({ topic }) => !topics.get(topic)?.ends.some(end => end > 0))) continue
      const lag = await this.broker.withGateway(gateway => lagOf(gateway, this.broker.parts.starts, groupId, null))
      if (lag !== 0) return false
    }
    return true
  }

  async #running() {
    const { keptGroups, server } = this.broker.parts
    const groups = await this.broker.withGateway(() => keptGroups.running(server.broker.groups))
    return groups.filter(({ protocolType }) => protocolType === 'consumer')
  }
}

async function until(waitMs: number, isDone: () => Promise<boolean>): Promise<void> {
  const untilMs = nodeClock.monotonicMs() + waitMs
  while (!(await isDone()) && nodeClock.monotonicMs() < untilMs) await sleep(nodeClock, pollMs)
}
