/** A cgroup of version 1 or 2, below this process's own. No other cgroup is changed. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { eventually } from './waiting.ts'

let count = 0

export class Cgroup implements AsyncDisposable {
  readonly path: string

  private constructor(path: string) {
    this.path = path
  }

  /** Creates a cgroup with a limit. Returns null if this user may not create one, or may not set the limit. */
  static make(controller: 'cpu' | 'memory', limit: (group: Cgroup) => void): Cgroup | null {
    if (process.platform !== 'linux') return null
    const groups = readFileSync('/proc/self/cgroup', 'utf8')
    const version1 = new RegExp(`^\\d+:[\\w,]*\\b${controller}\\b[\\w,]*:(.*)$`, 'm').exec(groups)?.[1]
    const own = version1 === undefined ? (/^0::(.*)$/m.exec(groups)?.[1] ?? '') : `/${controller}${version1}`
    const group = new Cgroup(`/sys/fs/cgroup${own}/tidelog-test-${process.pid}-${count++}`)
    try {
      mkdirSync(group.path)
      limit(group)
      return group
    } catch {
      if (existsSync(group.path)) rmdirSync(group.path)
      return null
    }
  }

  has(file: string): boolean {
    return existsSync(`${this.path}/${file}`)
  }

  read(file: string): string {
    return readFileSync(`${this.path}/${file}`, 'utf8')
  }

  set(file: string, value: string | number): void {
    writeFileSync(`${this.path}/${file}`, String(value), { flag: 'r+' })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await eventually(30_000, 'the end of the processes in the cgroup', () => this.read('cgroup.procs') === '')
    rmdirSync(this.path)
  }
}
