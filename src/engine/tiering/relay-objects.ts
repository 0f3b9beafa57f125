/**
 * The objects in which relayed requests and responses cross zones. No durable state references them, and the receiver
 * reads them within seconds. The controller deletes them by age, whichever node wrote them. That also removes the
 * objects of a dead node, and those from before a restore.
 */

import { crc32cOfRope, type Rope } from '../../base/rope.ts'
import { hasRacks } from '../../cluster/metadata.ts'
import { isStoreError, pagesOf } from '../../io/object-store.ts'
import { spreadKey } from '../../objects/keys.ts'
import type { RelayApi } from '../api/services.ts'
import type { TieringDeps, TieringTask } from './deps.ts'

const ageMs = 60_000
/**
 * The interval between listings for expired relay objects while there is no traffic. It is long because listings cost
 * money, and only a late put can then leave an object behind.
 */
const idleCheckMs = 3_600_000

export class RelayObjects implements RelayApi, TieringTask {
  readonly name = 'the deletion of relay objects'
  readonly #deps: TieringDeps
  readonly #folder: string
  /**
   * A random id of this process, which keeps object keys unique: two clusters restored from the same state share
   * incarnation numbers.
   */
  #process: string | null = null
  #count = 0
  #checkedMs = Number.NEGATIVE_INFINITY
  #mayHaveObjects = false

  constructor(deps: TieringDeps) {
    this.#deps = deps
    this.#folder = spreadKey(deps.clusterId, 'z/')
  }

  get limits(): RelayApi['limits'] {
    const { ackMs, journalObjectBytes, relayObjectBytesMin } = this.#deps.settings
    return {
      intervalMs: ackMs,
      objectBytesMin: relayObjectBytesMin,
      objectBytesMax: journalObjectBytes,
      partBytesMin: relayObjectBytesMin / 8,
    }
  }

  async put(body: Rope): Promise<string> {
    const { storeFor, nodeId, random } = this.#deps
    this.#process ??= Buffer.from(random.bytes(8)).toString('hex')
    const key = `${this.#folder}${nodeId}-${this.#process}-${this.#count++}`
    await storeFor('relay').put(key, body, crc32cOfRope(body, 0, body.length), false)
    return key
  }

  async get(key: string, from: number, length: number): Promise<Rope> {
    return (await this.#deps.storeFor('relay').get(key, { from, length })).bytes
  }

  async check(): Promise<void> {
    const { node, clock } = this.#deps
    const { isLeader, metadata, load } = node()
    const mayRelay = hasRacks(metadata.nodes) && metadata.journals.records.size > 0
    if (!isLeader) this.#checkedMs = Number.NEGATIVE_INFINITY
    if (!isLeader || (!this.#mayHaveObjects && !mayRelay)) return
    const hasTraffic = (load.status?.loads.length ?? 0) > 0
    const sinceMs = clock.monotonicMs() - this.#checkedMs
    if (sinceMs < (hasTraffic || this.#mayHaveObjects ? ageMs / 4 : idleCheckMs)) return
    this.#checkedMs = clock.monotonicMs()
    this.#mayHaveObjects = true
    try {
      this.#mayHaveObjects = (await this.#removeOld()) || hasTraffic
    } catch (error) {
      if (!isStoreError(error)) throw error
    }
  }

  /** Deletes expired objects. Returns whether the listing had any objects, expired or not. */
  async #removeOld(): Promise<boolean> {
    const store = this.#deps.storeFor('delete')
    let hasAny = false
    const isOwn = (key: string) => /^\d+-[0-9a-f]{16}-\d+$/.test(key.slice(this.#folder.length))
    for await (const { entries, storeTimeMs } of pagesOf(store, this.#folder, '', isOwn)) {
      const old = entries.filter(({ changedMs }) => storeTimeMs - changedMs >= ageMs)
      hasAny ||= entries.length > 0
      if (old.length > 0) await store.remove(old.map(({ key }) => key))
    }
    return hasAny
  }
}
