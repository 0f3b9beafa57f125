/**
 * The bound on the memory of one coordinator's groups or transactional ids. It refuses only the creation of an entry:
 * loads and entries that exist may exceed it, and nothing is dropped to keep it.
 */
import { bytesText } from '../../base/bytes-text.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import type { BrokerConfigName } from '../../config/broker-config-list.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import type { Storage } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'

/** Early enough that the two survivors of three nodes stay within their bounds. */
const warningShare = 0.6
const logIntervalMs = 60_000

export interface StateMemoryDeps {
  readonly storage: Pick<Storage, 'nodeId' | 'health'>
  readonly clock: Clock
  readonly onEvent?: (event: BrokerEvent) => void
}

export interface StateMemoryBound {
  readonly what: 'groups' | 'transactional ids'
  readonly config: BrokerConfigName
  /** What helps besides a higher bound. */
  readonly advice: string
  readonly bytesMax: number
  readonly shards: () => readonly { readonly size: number; readonly bytes: number }[]
}

export interface StateUsage {
  readonly entries: number
  readonly bytes: number
  readonly bytesMax: number
}

export class StateMemory {
  readonly #deps: StateMemoryDeps
  readonly #bound: StateMemoryBound
  #loggedMs = Number.NEGATIVE_INFINITY

  constructor(deps: StateMemoryDeps, bound: StateMemoryBound) {
    this.#deps = deps
    this.#bound = bound
    // Busy entries count for more, so the usage may be just below the bound again soon after a refusal.
    const hasRefused = () => deps.clock.monotonicMs() < this.#loggedMs + logIntervalMs
    deps.storage.health.addNotes(() => [this.#note(hasRefused()) ?? []].flat())
  }

  get usage(): StateUsage {
    const usage = { entries: 0, bytes: 0, bytesMax: this.#bound.bytesMax }
    for (const { size, bytes } of this.#bound.shards()) {
      usage.entries += size
      usage.bytes += bytes
    }
    return usage
  }

  /** Why a new entry is refused, or null. Also logs the reason, because most responses have no message. */
  refusal(): string | null {
    const note = this.#note()
    if (note?.code !== 'COORDINATOR_FULL') return null
    const nowMs = this.#deps.clock.monotonicMs()
    if (nowMs >= this.#loggedMs + logIntervalMs) {
      this.#loggedMs = nowMs
      this.#deps.onEvent?.({ event: 'note', ...note })
    }
    return note.message
  }

  #note(hasRefused = false): ClusterNote | null {
    const { entries, bytes, bytesMax } = this.usage
    if (bytes < warningShare * bytesMax) return null
    const { what, config, advice } = this.#bound
    const isFull = bytes >= bytesMax
    const fact = `node ${this.#deps.storage.nodeId} has ${entries} ${what}, which take ${Math.floor((100 * bytes) / bytesMax)} % of ${config} (${bytesText(bytesMax)})`
    const effect = isFull
      ? 'refuses new ones'
      : hasRefused
        ? 'has just refused new ones'
        : 'will refuse new ones at 100 %'
    const message = `${fact}, and ${effect}: ${advice}, or raise that config together with the node's memory`
    return { code: isFull || hasRefused ? 'COORDINATOR_FULL' : 'COORDINATOR_FILLING', message }
  }
}

/**
 * Lowers the size of a rewrite's batches under a memory limit. All partitions of a state topic may be rewritten at the
 * same time, and small records take about ten times their size until they are appended.
 */
export function rewriteBytesWithinBudget(batchBytes: number): number {
  const factor = 512
  return withinBudget('ceiling', factor * batchBytes) / factor
}
