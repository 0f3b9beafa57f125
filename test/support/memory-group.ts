/** A memory limit as a container has it: a cgroup below this process's own, in which the kernel kills what needs more. */
import { Cgroup } from './cgroup.ts'

export class MemoryGroup implements AsyncDisposable {
  readonly #group: Cgroup

  private constructor(group: Cgroup) {
    this.#group = group
  }

  /** Null where this user may make none. */
  static make(limitBytes: number): MemoryGroup | null {
    const made = Cgroup.make('memory', group => {
      group.set(group.has('memory.max') ? 'memory.max' : 'memory.limit_in_bytes', limitBytes)
      for (const file of ['memory.swappiness', 'memory.swap.max']) if (group.has(file)) group.set(file, 0)
    })
    return made && new MemoryGroup(made)
  }

  /** For `Tidelog`'s option of that name. */
  get under(): string[] {
    return ['sh', '-c', 'echo $$ >"$0/cgroup.procs" && exec "$@"', this.#group.path]
  }

  /** Processes that the kernel has killed for lack of memory. */
  get kills(): number {
    const file = this.#group.has('memory.events') ? 'memory.events' : 'memory.oom_control'
    return Number(/oom_kill (\d+)/.exec(this.#group.read(file))?.[1])
  }

  /** What the kernel cannot take back: all but the cache of files. */
  get anonymousBytes(): number {
    return Number(/^(?:rss|anon) (\d+)/m.exec(this.#group.read('memory.stat'))?.[1])
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#group[Symbol.asyncDispose]()
  }
}
