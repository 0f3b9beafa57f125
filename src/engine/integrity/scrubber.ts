/**
 * Slowly and repeatedly reads all replicas on this node's disk, so that corruption is found while other replicas can
 * still repair it.
 */

import { canWait } from '../../base/faults.ts'
import type { SegmentId } from '../../base/ids.ts'
import type { ScrubSettings } from '../../config/compaction-settings.ts'
import type { ServiceLifetime } from '../../io/lifetime.ts'
import type { IntegrityDeps } from './deps.ts'
import { ReplicaGone, type ReplicaVerifier } from './verifier.ts'

export interface Findings {
  /** Whether the replica is already suspected, or known to be corrupt. */
  has(id: SegmentId): boolean
  corrupt(id: SegmentId, why: string): void
  suspect(id: SegmentId): void
}

/**
 * The delay before the first scrub of the disk, because a node that has just started has more urgent work for its disk.
 */
const firstPassMs = 60_000
/** For throttling, opening a replica and reading its seal file counts as this many bytes. */
const bytesPerReplica = 16 * 1024
/** Shorter throttling delays are accumulated until they reach this. */
const waitMsMin = 10

export class DiskScrubber {
  bytes = 0
  passes = 0
  readonly #deps: IntegrityDeps
  readonly #lifetime: ServiceLifetime
  readonly #verifier: ReplicaVerifier
  readonly #findings: Findings
  #owedMs = 0

  constructor(deps: IntegrityDeps, lifetime: ServiceLifetime, verifier: ReplicaVerifier, findings: Findings) {
    this.#deps = deps
    this.#lifetime = lifetime
    this.#verifier = verifier
    this.#findings = findings
  }

  /** Scrubs the disk repeatedly. Rejects with `CLOSED` when the node stops. */
  async run(): Promise<void> {
    const { scrub, logManager } = this.#deps
    if (scrub === undefined || scrub.bytesPerSecond === 0) return
    const { clock } = logManager.io
    await this.#lifetime.sleep(Math.min(firstPassMs, scrub.intervalMs))
    for (;;) {
      const nextMs = clock.monotonicMs() + scrub.intervalMs
      await this.#pass(scrub)
      this.passes++
      do await this.#lifetime.sleep(Math.min(Math.max(nextMs - clock.monotonicMs(), waitMsMin), firstPassMs))
      while (clock.monotonicMs() < nextMs)
    }
  }

  async #pass(settings: ScrubSettings): Promise<void> {
    const { replicas, logManager } = this.#deps
    const ids = replicas.all().flatMap(({ id, hasFile }) => (hasFile ? [id] : []))
    // Start at a varying position, so that a node that restarts before it finishes a pass does not always check the
    // same replicas.
    const first = Math.floor(logManager.io.clock.nowMs()) % ids.length
    for (let i = 0; i < ids.length; i++) {
      await this.#scrub(ids[(first + i) % ids.length] as SegmentId, settings)
      await this.#pace(bytesPerReplica, settings)
    }
  }

  async #scrub(id: SegmentId, settings: ScrubSettings): Promise<void> {
    if (this.#findings.has(id)) return
    try {
      const why = await this.#verifier.verify(id, bytes => {
        this.bytes += bytes
        return this.#pace(bytes, settings)
      })
      if (why !== null) this.#findings.corrupt(id, why)
    } catch (error) {
      if (error instanceof ReplicaGone) return
      if (!canWait(error)) throw error
      this.#findings.suspect(id)
    }
  }

  async #pace(bytes: number, { bytesPerSecond }: ScrubSettings): Promise<void> {
    this.#lifetime.check()
    this.#owedMs += (bytes * 1000) / bytesPerSecond
    while (this.#owedMs >= waitMsMin) {
      const waitMs = Math.min(this.#owedMs, firstPassMs)
      this.#owedMs -= waitMs
      await this.#lifetime.sleep(waitMs)
    }
  }
}
