/** The coordinator of a share group and then a partition's leader are killed, while two members work. */
import { eventually } from '../../test/support/waiting.ts'
import { Unsupported } from '../harness/agent.ts'
import { Difference, holds } from '../harness/expect.ts'
import type { SharedRecord } from '../harness/protocol.ts'
import type { Scenario } from '../harness/stage.ts'
import { Feed } from './feed.ts'
import { coordinatorPort } from './new-groups.ts'
import { newShareGroup, ShareMember } from './share-member.ts'
import { leaderOf } from './stored.ts'

const partitions = 3
const recoverMs = 90_000

export const shareRestart: Scenario = {
  name: 'share restart',
  about:
    "the group's coordinator and a partition's leader are killed while two members accept and release records. No record comes again once its acceptance was confirmed, and every other record does",
  needs: 'share',
  isOnlyByName: true,
  limitMs: 300_000,
  async run(stage) {
    const { broker } = stage
    if (broker.restart === null) throw new Unsupported('the broker is not ours to restart')
    const feed = await Feed.open(stage, 'share-restart', partitions)
    const { topic } = feed
    // A lock can outlive its member's session at a leader that was not killed.
    const configs = { 'share.delivery.count.limit': 10, 'share.record.lock.duration.ms': 15_000 }
    const group = await newShareGroup(broker, configs)
    const members: ShareMember[] = []
    for (let i = 0; i < 2; i++)
      members.push(await ShareMember.join(await stage.agent(), { group, topic, recordsMax: 5 }))
    const work = new Work(members, feed)

    const victims = {
      coordinator: () => coordinatorPort(broker, group),
      leader: async () => (await leaderOf(broker.host, broker.port, topic, 0)).port,
    }
    for (const [name, portOf] of Object.entries(victims)) {
      stage.at = `a kill of the ${name}`
      const before = work.confirmed.size
      for (let i = 0; i < 4; i++) await feed.more()
      const port = await portOf()
      await work.until('the first confirmations', () => work.confirmed.size >= before + 10)
      await Promise.all([broker.restart(port), work.finish()])
    }
    // Lower offsets are delivered first, so whatever would come again comes before these records.
    stage.at = 'after the kills'
    await feed.more()
    await work.finish()
    for (const member of members) await member.leave()
  },
}

const keyOf = ({ partition, offset }: Pick<SharedRecord, 'partition' | 'offset'>) => `${partition}@${offset}`

/** Members that release every third record the first time they see it, and accept the rest. */
class Work {
  readonly confirmed = new Set<string>()
  /** An acceptance that failed may have taken effect, so such a record may come again or not. */
  readonly #accepted = new Set<string>()
  readonly #released = new Set<string>()
  readonly #members: readonly ShareMember[]
  readonly #feed: Feed

  constructor(members: readonly ShareMember[], feed: Feed) {
    this.#members = members
    this.#feed = feed
  }

  async until(what: string, isDone: () => boolean): Promise<void> {
    await eventually(recoverMs, what, async () => {
      for (const member of this.#members) await this.#once(member)
      return isDone()
    }).catch((error: Error) => {
      const missing = this.#missing()
      throw new Difference(`${error.message}; ${missing.length} records are left: ${missing.slice(0, 5).join(' ')}`)
    })
  }

  finish(): Promise<void> {
    return this.until('the delivery of all records', () => this.#missing().length === 0)
  }

  #missing(): string[] {
    return this.#feed.ends
      .flatMap((end, partition) => Array.from({ length: end }, (_, offset) => keyOf({ partition, offset })))
      .filter(key => !this.#accepted.has(key))
  }

  async #once(member: ShareMember): Promise<void> {
    const records = await member.poll()
    const again = records.map(keyOf).filter(key => this.confirmed.has(key))
    holds(again.length === 0, `records came again after their acceptance was confirmed: ${again.join(' ')}`)
    const releases = records.filter(record => record.offset % 3 === 1 && !this.#released.has(keyOf(record)))
    const failures = await member.tryToAcknowledge(records, each => (releases.includes(each) ? 'release' : 'accept'))
    for (const record of records) {
      const key = keyOf(record)
      if (releases.includes(record)) {
        this.#released.add(key)
        continue
      }
      this.#accepted.add(key)
      if (!failures.some(({ partition }) => partition === record.partition)) this.confirmed.add(key)
    }
  }
}
