/**
 * A drive of its own for a test, with ext4 or btrfs, that can be made to fail every write: a loop device over a file, which the kernel cannot write once
 * it is immutable. Unlike strace that reaches what goes through io_uring. Needs the right to mount.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isRoot, skipWithout } from './tools.ts'

export class FailingDrive implements Disposable {
  readonly #folder = mkdtempSync(join(tmpdir(), 'tidelog-drive-'))
  readonly #image = join(this.#folder, 'image')
  readonly path = join(this.#folder, 'mounted')

  constructor(type: 'ext4' | 'btrfs' = 'ext4', size = '1G') {
    try {
      mkdirSync(this.path)
      run('truncate', '-s', size, this.#image)
      run(`mkfs.${type}`, '-q', this.#image)
      this.#mount()
    } catch (error) {
      this[Symbol.dispose]()
      throw error
    }
  }

  fail(): void {
    run('chattr', '+i', this.#image)
  }

  /** Makes every write hang. A shell thaws the drive when its input ends, and so even if this process is killed. */
  async freeze(): Promise<AsyncDisposable & { thaw(): Promise<void> }> {
    const script = 'trap "" PIPE; mountpoint -q "$0" && fsfreeze -f "$0" && { echo; read -r _; fsfreeze -u "$0"; }'
    const shell = spawn('sh', ['-c', script, this.path], { detached: true, stdio: ['pipe', 'pipe', 'inherit'] })
    const ended = once(shell, 'exit')
    await Promise.race([once(shell.stdout, 'data'), ended])
    if (shell.exitCode !== null) throw new Error(`${this.path} cannot be frozen`)
    const thaw = async () => {
      shell.stdin.end()
      await ended
    }
    return { thaw, [Symbol.asyncDispose]: thaw }
  }

  /** As behind a power loss: what had not reached the drive is gone. */
  replug(): void {
    // A copy, as the kernel may be busy with the first for a moment behind a process that had a ring.
    run('cp', '--sparse=always', this.#image, `${this.#image}.new`)
    this.#unplug()
    run('mv', `${this.#image}.new`, this.#image)
    this.#mount()
  }

  [Symbol.dispose](): void {
    this.#unplug()
    rmSync(this.#folder, { recursive: true, force: true })
  }

  #mount(): void {
    run('mount', '-o', 'loop', this.#image, this.path)
  }

  #unplug(): void {
    spawnSync('umount', ['--lazy', this.path])
    spawnSync('chattr', ['-i', this.#image])
  }
}

function run(program: string, ...args: string[]): void {
  execFileSync(program, args, { stdio: 'pipe' })
}

/** For `skip` of a test: why no such drive can be had here, or false. */
export const withoutFailingDrive = reasonAgainst()

function reasonAgainst(): string | false {
  if (process.platform !== 'linux' || !isRoot) return 'needs the right to mount'
  const missing = skipWithout('mkfs.ext4', 'chattr', 'mount')
  if (missing !== false) return missing
  try {
    using drive = new FailingDrive()
    drive.fail()
    return spawnSync('dd', ['if=/dev/zero', `of=${drive.path}/probe`, 'count=1', 'conv=fsync']).status === 0
      ? 'a loop device does not fail here'
      : false
  } catch {
    return 'no loop device over an immutable file here'
  }
}
