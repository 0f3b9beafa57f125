/**
 * The one budget of a process whose container or service has a memory limit. The program keeps 96 MiB and an eighth of the limit for its code,
 * heap, threads and garbage. Every large buffer takes its size from a share of the rest (`docs/internals/memory.md`).
 *
 * The limit is the process's, so it is kept here and not handed down. Without one, as in tests and simulators, every buffer has its usual size.
 */
const mib = 1 << 20

/** In 64ths of the budget: what one holder may fill, and how many can be full at a time. Together they are the whole. */
export const memoryShares = {
  logCache: { share: 16, holders: 1 },
  /** Follows from the log cache's size. */
  readAhead: { share: 2, holders: 1 },
  requests: { share: 8, holders: 1 },
  /** Follows from the size for requests. */
  responses: { share: 4, holders: 1 },
  blockCache: { share: 4, holders: 1 },
  keyMap: { share: 4, holders: 1 },
  /** Objects on their way to the store: of tiered topics, of diskless topics, and of a rewrite. */
  objects: { share: 4, holders: 3 },
  /** A diskless journal's batches that wait for the store, and twice that for a shared object. A takeover at a start uses the same. */
  journal: { share: 2, holders: 3 },
  /** What each pool keeps for reuse. */
  idle: { share: 0.5, holders: 6 },
  /** Blocks of segment files that are read past the page cache. */
  coldBlocks: { share: 2, holders: 1 },
  /** Records that are kept for queues, text cursors and relays. */
  gateway: { share: 1, holders: 3 },
} as const

/** Bounds that only a fault or an unusual use reaches, as the state of queues or what waits for a node that hangs. Each may have an eighth. */
const ceilingShare = 8

export type MemoryUse = keyof typeof memoryShares | 'ceiling'

let processLimitBytes = 0

/** Before the node opens. 0, or more than any machine has, is no limit. */
export function setMemoryLimit(limitBytes: number): void {
  processLimitBytes = limitBytes < 2 ** 50 ? limitBytes : 0
}

/** 0 for none. */
export const memoryLimit = (): number => processLimitBytes

/** `bytes`, or the share of that use where it is less. */
export function withinBudget(use: MemoryUse, bytes: number, limitBytes = processLimitBytes): number {
  if (limitBytes === 0) return bytes
  const budgetMib = Math.max(Math.floor((limitBytes * (7 / 8)) / mib) - 96, 64)
  return Math.min(bytes, (budgetMib * (use === 'ceiling' ? ceilingShare : memoryShares[use].share) * mib) / 64)
}
