/** A memory limit as a container has it: a cgroup below this process's own, in which the kernel kills what needs more. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { eventually } from './waiting.ts'

let count = 0

export class MemoryGroup implements AsyncDisposable {
  readonly #path: string

  private constructor(path: string) {
    this.#path = path
  }

  /** Null where this user may make none. */
  static make(limitBytes: number): MemoryGroup | null {
    if (process.platform !== 'linux') return null
    const groups = readFileSync('/proc/self/cgroup', 'utf8')
    const version1 = /^\d+:memory:(.*)$/m.exec(groups)?.[1]
    const own = version1 === undefined ? (/^0::(.*)$/m.exec(groups)?.[1] ?? '') : `/memory${version1}`
    const path = `/sys/fs/cgroup${own}/tidelog-test-${process.pid}-${count++}`
    const set = (file: string, bytes: number) => writeFileSync(`${path}/${file}`, String(bytes), { flag: 'r+' })
    try {
      mkdirSync(path)
      set(version1 === undefined ? 'memory.max' : 'memory.limit_in_bytes', limitBytes)
      if (version1 !== undefined) set('memory.swappiness', 0)
      else if (existsSync(`${path}/memory.swap.max`)) set('memory.swap.max', 0)
      return new MemoryGroup(path)
    } catch {
      if (existsSync(path)) rmdirSync(path)
      return null
    }
  }

  /** For `Tidelog`'s option of that name. */
  get under(): string[] {
    return ['sh', '-c', 'echo $$ >"$0/cgroup.procs" && exec "$@"', this.#path]
  }

  /** Processes that the kernel has killed for lack of memory. */
  get kills(): number {
    const file = existsSync(`${this.#path}/memory.events`) ? 'memory.events' : 'memory.oom_control'
    return Number(/oom_kill (\d+)/.exec(readFileSync(`${this.#path}/${file}`, 'utf8'))?.[1])
  }

  /** What the kernel cannot take back: all but the cache of files. */
  get anonymousBytes(): number {
    return Number(/^(?:rss|anon) (\d+)/m.exec(readFileSync(`${this.#path}/memory.stat`, 'utf8'))?.[1])
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const isEmpty = () => readFileSync(`${this.#path}/cgroup.procs`, 'utf8') === ''
    await eventually(30_000, 'the end of the processes in the cgroup', isEmpty)
    rmdirSync(this.#path)
  }
}
