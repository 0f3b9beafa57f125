/** Grows and shrinks a fleet with the documented commands. During each operation, another node may be killed and started again. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { exitCodes } from '../../src/base/errors.ts'
import type { Prng } from '../../src/base/prng.ts'
import { Cli } from '../support/cli.ts'
import type { ElasticCluster } from './elastic-cluster.ts'

export interface OperatorOptions {
  readonly prng: Prng
  /** The share of operations during which a node is killed. */
  readonly killChance: number
  readonly note: (what: string) => void
  /** Waits until the clients have made progress. */
  readonly afterEach: (operation: string, seconds: number) => Promise<void>
}

const strikeMsMax = 1_500
const awayMsMax = 1_500
const retryMs = 300
/** A drain copies a partition's segments one at a time, and the compacted topic has hundreds of small ones. */
const commandMsMax = 300_000

export class Operator {
  kills = 0
  readonly #fleet: ElasticCluster
  readonly #options: OperatorOptions
  #controller = 1

  constructor(fleet: ElasticCluster, options: OperatorOptions) {
    this.#fleet = fleet
    this.#options = options
  }

  /** From a standalone node to three, each with a replica of these topics. */
  replicate(topics: readonly string[]): Promise<void> {
    return this.#operate('two nodes join the first', null, async () => {
      await Promise.all([this.#fleet.add(), this.#fleet.add()])
      for (const topic of topics) await this.#type('topic', 'config', topic, '--replication-factor', '3')
    })
  }

  grow(count: number): Promise<void> {
    return this.#operate(`${count} nodes join at once`, null, async () => {
      await Promise.all(Array.from({ length: count }, () => this.#fleet.add()))
    })
  }

  drain(nodeId: number): Promise<void> {
    // The draining node itself may be killed, until it is removed.
    return this.#operate(`node ${nodeId} is drained and removed`, null, async struck => {
      await this.#type('cluster', 'drain', String(nodeId), '--wait', '1m')
      await struck
      const { process } = this.#fleet.member(nodeId)
      this.#fleet.members.delete(nodeId)
      await this.#type('cluster', 'remove', String(nodeId))
      assert.equal((await process.ended()).code, exitCodes.config, 'a removed node stops by itself')
    })
  }

  removeDead(nodeId: number): Promise<void> {
    return this.#operate(`node ${nodeId} dies and is removed`, nodeId, () =>
      this.#type('cluster', 'remove', String(nodeId), '--dead'),
    )
  }

  replace(nodeId: number): Promise<void> {
    return this.#operate(`node ${nodeId} dies and is replaced`, nodeId, async () => {
      assert.equal(await this.#fleet.add(nodeId), nodeId)
    })
  }

  /** `lost`: a node that is first killed for good. */
  async #operate(name: string, lost: number | null, work: (struck: Promise<void>) => Promise<void>): Promise<void> {
    const { note, afterEach } = this.#options
    const beganMs = performance.now()
    note(name)
    if (lost !== null) {
      await this.#fleet.member(lost).kill()
      this.#fleet.members.delete(lost)
    }
    const struck = this.#strike()
    await Promise.all([struck, work(struck)])
    this.#controller = await this.#fleet.healthy()
    note('healthy')
    await afterEach(name, (performance.now() - beganMs) / 1000)
  }

  async #strike(): Promise<void> {
    const { prng, killChance, note } = this.#options
    const ids = [...this.#fleet.members.keys()].sort((a, b) => a - b)
    const isKill = prng.chance(killChance)
    const isController = prng.chance(0.4)
    const any = prng.pick(ids)
    const afterMs = prng.between(0, strikeMsMax)
    const awayMs = prng.between(0, awayMsMax)
    if (!isKill) return
    const nodeId = isController && ids.includes(this.#controller) ? this.#controller : any
    const machine = this.#fleet.member(nodeId)
    await sleep(afterMs)
    note(`node ${nodeId} is killed`)
    this.kills++
    await machine.kill()
    await sleep(awayMs)
    await machine.start()
    note(`node ${nodeId} is back`)
  }

  /** Repeats a command until it succeeds: the broker that it asks may be killed, and a dead node counts as up for a moment. */
  async #type(...words: string[]): Promise<void> {
    for (const untilMs = performance.now() + commandMsMax; ; await sleep(retryMs)) {
      const { code, stdout, stderr } = await new Cli(this.#fleet.runningAddress || this.#fleet.address).run(words)
      const result = `tidelog ${words.join(' ')} ended with ${code}: ${stdout}${stderr}`.trimEnd()
      this.#options.note(result)
      if (code === exitCodes.ok) return
      assert.ok(performance.now() < untilMs, result)
    }
  }
}
