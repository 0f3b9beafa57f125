/**
 * Clients of the text protocol, which call the node's text service directly. Writers `PUT` numbers and readers `GET`
 * them through the shared cursor; some replies are lost. This file checks three guarantees:
 *
 * - Every acknowledged number is delivered.
 * - No process delivers a number twice.
 * - After everything was delivered and the process shut down gracefully, nothing is delivered again.
 */
import type { Prng } from '../../src/base/prng.ts'
import { parseCommand } from '../../src/services/text/commands.ts'
import type { TextReply } from '../../src/services/text/text-service.ts'
import type { Workload } from './workload.ts'
import { formatError, type Process, type World } from './world.ts'

/** Only the text clients write to this topic. */
export const textTopic = 'texts'

export interface TextPlan {
  readonly writers: number
  readonly readers: number
  readonly partitions: number
  readonly putsMax: number
  readonly pauseMs: number
}

/** How long the last commits may take once the faults have ended. */
const commitsMs = 3_000
const drainMax = 10_000

export class TextWorkload {
  readonly plan: TextPlan
  readonly #workload: Workload
  #puts = 0
  readonly #acknowledged = new Set<string>()
  /** For each number, the processes that delivered it in a reply that was sent. */
  readonly #sent = new Map<string, Set<number>>()
  #requests = 0
  /** The number of `GET` requests in flight, including those whose reply is still being sent. */
  #underWay = 0
  /** Whether everything was delivered and committed, with no `PUT` since. */
  #isDrained = false

  constructor(workload: Workload, plan: TextPlan) {
    this.#workload = workload
    this.plan = plan
  }

  get world(): World {
    return this.#workload.world
  }

  async makeTopic(): Promise<void> {
    for (let attempt = 0; attempt < 50; attempt++) {
      const process = await this.#workload.admitted()
      const { storage } = process.node
      const spec = { name: textTopic, partitions: this.plan.partitions, replicationFactor: 1, configs: new Map() }
      await this.world.ask(process, () => storage.createTopic(spec))
      if (process.alive && storage.topicByName(textTopic) !== undefined) return
      await this.world.sleep(50)
    }
  }

  async writer(prng: Prng): Promise<void> {
    while (!this.#workload.stopping && this.#puts < this.plan.putsMax) {
      const process = await this.#workload.admitted()
      const number = String(++this.#puts)
      this.#isDrained = false
      const reply = await this.#ask(process, `PUT ${textTopic} ${number}`)
      this.world.count(`PUT: ${reply === null ? 'no reply' : reply.text.slice(0, 20)}`)
      if (reply?.text === 'OK') this.#acknowledged.add(number)
      await this.world.sleep(this.plan.pauseMs * 2 * prng.float())
    }
  }

  async reader(prng: Prng): Promise<void> {
    while (!this.#workload.stopping) {
      const process = await this.#workload.admitted()
      this.#underWay++
      const reply = await this.#ask(process, `GET ${textTopic}`)
      await this.world.sleep(prng.float() * 5)
      // The process or the connection may have ended before the reply was sent.
      if (reply !== null && process.alive) this.#settle(process, reply, !prng.chance(0.1))
      this.#underWay--
      const isIdle = reply === null || !reply.text.startsWith('OK')
      await this.world.sleep(isIdle ? 20 : prng.float() * this.plan.pauseMs)
    }
  }

  /**
   * Drains the topic, and checks that every acknowledged number was delivered. On the second call, after a graceful
   * restart, nothing may be left.
   */
  async verify(): Promise<void> {
    const { world } = this
    const { process } = world
    if (process === null || world.damaged) return
    // Waits for the replies in flight, because an unsent reply returns its record to the cursor.
    while (this.#underWay > 0 && process.alive) await world.sleep(1)
    const wasDrained = this.#isDrained
    for (let i = 0; i < drainMax; i++) {
      const reply = await this.#ask(process, `GET ${textTopic}`)
      if (reply === null || !process.alive) return
      if (reply.text === 'EMPTY') break
      // Errors of reads or commits are temporary, so skip the check.
      if (!reply.text.startsWith('OK ')) return
      if (wasDrained) world.broken('given out again', `${reply.text.slice(3)}, after a stop in order`)
      this.#settle(process, reply, true)
    }
    for (const number of this.#acknowledged) {
      if (!this.#sent.has(number)) world.broken('skipped', `${number} was acknowledged and never given out`)
    }
    world.count('cursors drained')
    await world.sleep(commitsMs)
    const faults = world.faults.length
    const isLater = this.#workload.stopping
    this.#isDrained = process.alive && faults === 0 && isLater
  }

  #settle({ number: incarnation }: Process, { text, settled }: TextReply, isSent: boolean): void {
    settled?.(isSent)
    const value = text.startsWith('OK ') ? text.slice(3) : null
    this.world.count(value === null ? `GET: ${text.slice(0, 20)}` : isSent ? 'GET: sent' : 'GET: not sent')
    if (value === null || !isSent) return
    const incarnations = this.#sent.get(value) ?? new Set()
    if (incarnations.has(incarnation)) this.world.broken('given out twice', `${value}, by process ${incarnation}`)
    if (incarnations.size > 0) this.world.count('given out again after a crash')
    this.#sent.set(value, incarnations.add(incarnation))
  }

  /** Resolves to null if the process ended or rejected the request. */
  async #ask(process: Process, command: string): Promise<TextReply | null> {
    // The fraction keeps these request numbers distinct from those of other clients.
    const request = ++this.#requests + 0.5
    this.#workload.open.set(request, command)
    const answer = await this.world.ask(process, () => process.node.text.run(parseCommand(command)))
    this.#workload.open.delete(request)
    if (answer.kind === 'answered') return answer.value
    if (answer.kind === 'failed') {
      const { code } = answer.error as { code?: string }
      // With these codes the node is about to stop, and reports the reason itself.
      if (code !== 'CLOSED' && code !== 'DISK_FAILED') {
        this.world.broken('rejected request', `${command}: ${formatError(answer.error)}`)
      }
    }
    return null
  }
}
