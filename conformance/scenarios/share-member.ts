/** A member of a share group, which polls and acknowledges when a scenario tells it to. */
import { eventually } from '../../test/support/waiting.ts'
import type { Agent } from '../harness/agent.ts'
import type { Broker } from '../harness/broker.ts'
import { same } from '../harness/expect.ts'
import type { AcknowledgementType, Fields, Ok, SharedRecord } from '../harness/protocol.ts'
import { type GroupConfigs, newGroup } from './new-groups.ts'

const pollMs = 200
export const deliveryMsMax = 45_000

/** Locks last longer than any wait for a delivery, unless `configs` says otherwise. */
export const newShareGroup = (broker: Broker, configs: GroupConfigs = {}) =>
  newGroup(broker, 'share', {
    'share.auto.offset.reset': 'earliest',
    'share.record.lock.duration.ms': 60_000,
    ...configs,
  })

export type Verdict = AcknowledgementType | ((record: SharedRecord) => AcknowledgementType)

export class ShareMember {
  readonly agent: Agent
  readonly #name: string

  private constructor(agent: Agent, name: string) {
    this.agent = agent
    this.#name = name
  }

  static async join(agent: Agent, fields: Fields<'shareJoin'>): Promise<ShareMember> {
    return new ShareMember(agent, (await agent.ask('shareJoin', fields)).member)
  }

  /** All records of a poll must be acknowledged before the next one. */
  async poll(): Promise<SharedRecord[]> {
    return (await this.agent.ask('sharePoll', { member: this.#name, timeoutMs: pollMs })).records
  }

  /** Polls until there are records. */
  take(): Promise<SharedRecord[]> {
    return eventually(deliveryMsMax, 'a delivery', async () => {
      const records = await this.poll()
      return records.length > 0 && records
    })
  }

  /** Returns the partitions for which the broker did not confirm it. */
  async tryToAcknowledge(
    records: readonly SharedRecord[],
    verdict: Verdict,
  ): Promise<Ok<'shareAcknowledge'>['failures']> {
    if (records.length === 0) return []
    const acknowledgements = records.map(record => ({
      partition: record.partition,
      offset: record.offset,
      type: typeof verdict === 'string' ? verdict : verdict(record),
    }))
    return (await this.agent.ask('shareAcknowledge', { member: this.#name, acknowledgements })).failures
  }

  async acknowledge(records: readonly SharedRecord[], verdict: Verdict): Promise<void> {
    same('the list of failed acknowledgements', await this.tryToAcknowledge(records, verdict), [])
  }

  /** Takes and acknowledges records until this value is among them with this delivery count. Returns all of them. */
  async workUntil(value: string, deliveryCount = 1, verdict: Verdict = 'accept'): Promise<SharedRecord[]> {
    const all: SharedRecord[] = []
    while (!all.some(record => record.value === value && record.deliveryCount >= deliveryCount)) {
      const records = await this.take()
      await this.acknowledge(records, verdict)
      all.push(...records)
    }
    return all
  }

  async leave(): Promise<void> {
    await this.agent.ask('shareLeave', { member: this.#name })
  }
}
