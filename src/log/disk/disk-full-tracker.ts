/**
 * Tracks whether the disk is full, from the results of the components that write to it. The disk counts as full from
 * the first failed write until every component that failed has succeeded again, so that the reported state does not
 * flap with each attempt.
 */

/**
 * The components that need disk space:
 * - `journal`: writes of commit groups into existing journal files.
 * - `files`: creation of the next journal file.
 * - `segments`: the flusher.
 * - `start`: a starting node.
 * - `reserve`: the file of `space-reserve.ts`.
 */
export type DiskWriter = 'journal' | 'files' | 'segments' | 'start' | 'reserve'

export class DiskFullTracker {
  readonly #refused = new Map<DiskWriter, unknown>()
  readonly #onChange: (full: unknown) => void

  /**
   * `onChange` is called with the system error when the disk becomes full, and with null when there is free space
   * again.
   */
  constructor(onChange: (full: unknown) => void = () => {}) {
    this.#onChange = onChange
  }

  get isFull(): boolean {
    return this.#refused.size > 0
  }

  /** The error of the component that has waited longest. */
  get why(): unknown {
    return this.#refused.values().next().value
  }

  isRefused(who: DiskWriter): boolean {
    return this.#refused.has(who)
  }

  refuse(who: DiskWriter, why: unknown): void {
    const wasFull = this.isFull
    this.#refused.set(who, why)
    if (!wasFull) this.#onChange(why)
  }

  give(who: DiskWriter): void {
    if (this.#refused.delete(who) && !this.isFull) this.#onChange(null)
  }
}
