/**
 * The memory budget of a process whose container or service has a memory limit. The program reserves 96 MiB plus an
 * eighth of the limit for its code, heap, threads and garbage. Every large buffer is sized by a share of the rest
 * (`docs/internals/memory.md`).
 *
 * The limit applies to the whole process, so it is module state and not a parameter. Without a limit, as in tests and
 * simulators, every buffer has its default size.
 */
const mib = 1 << 20

/**
 * Divides the memory budget among its uses. `share` is the part of the budget, in 64ths, that one cache or pool may
 * fill. `holders` is how many of those can be full at once. The sum of `share * holders` is the whole budget.
 */
export const memoryShares = {
  logCache: { share: 16, holders: 1 },
  /** The read-ahead's size follows from the log cache's. The rest of this share keeps reads for other consumers. */
  readAhead: { share: 2, holders: 1 },
  requests: { share: 8, holders: 1 },
  /** Derived from the size of the request budget. */
  responses: { share: 4, holders: 1 },
  blockCache: { share: 4, holders: 1 },
  keyMap: { share: 4, holders: 1 },
  /** Objects being uploaded. The three holders are tiered topics, diskless topics and a segment rewrite. */
  objects: { share: 4, holders: 3 },
  /**
   * Batches of diskless topics that await upload, plus twice that amount for building a shared object, which gathers
   * many segments' batches. The takeover of a diskless journal at startup uses the same share.
   */
  journal: { share: 2, holders: 3 },
  /** Idle buffers that each pool keeps for reuse. */
  idle: { share: 0.5, holders: 6 },
  /** Blocks of segment files that are read bypassing the page cache. */
  coldBlocks: { share: 1.75, holders: 1 },
  /** Index pages of sealed segments. */
  indexPages: { share: 0.25, holders: 1 },
  /** Records held in memory for queues, for cursors of the text protocol, and for requests relayed to other nodes. */
  gateway: { share: 1, holders: 3 },
} as const

/**
 * Share for limits that are reached only after a fault or in unusual use, such as queue state or data queued for a hung
 * node. Each may use an eighth of the budget.
 */
const ceilingShare = 8

export type MemoryUse = keyof typeof memoryShares | 'ceiling'

let processLimitBytes = 0

/** Call this before the node opens. 0, or more memory than any machine has, means no limit. */
export function setMemoryLimit(limitBytes: number): void {
  processLimitBytes = limitBytes < 2 ** 50 ? limitBytes : 0
}

/** Returns the process's memory limit in bytes, or 0 if there is none. */
export const memoryLimit = (): number => processLimitBytes

/** Returns `bytes`, capped at the budget share of `use`. */
export function withinBudget(use: MemoryUse, bytes: number, limitBytes = processLimitBytes): number {
  if (limitBytes === 0) return bytes
  const budgetMib = Math.max(Math.floor((limitBytes * (7 / 8)) / mib) - 96, 64)
  return Math.min(bytes, (budgetMib * (use === 'ceiling' ? ceilingShare : memoryShares[use].share) * mib) / 64)
}
