/** A real file system on a drive that can lose power (`drive-process.ts`). It touches only its own loop device and mounts. */
import { type ChildProcess, execFile, fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { isRoot } from '../support/tools.ts'
import { eventually, within } from '../support/waiting.ts'
import type { DriveSetup, DriveState, Loss, Order } from './drive-process.ts'

export interface FileSystem {
  readonly type: 'ext4' | 'xfs' | 'btrfs'
  readonly mountOptions: string
  readonly sectorBytes: 512 | 4096
}

export const withoutDrives =
  !(isRoot && existsSync('/dev/fuse') && existsSync('/dev/loop-control')) && 'needs root, FUSE and loop devices'

const waitMs = 60_000
const mkfsOptions = { ext4: ['-b', '4096', '-E', 'nodiscard,lazy_journal_init=1'], xfs: ['-K'], btrfs: ['-K'] }

export const run = async (program: string, ...args: string[]) =>
  (await promisify(execFile)(program, args)).stdout.trim()

export class Drive implements AsyncDisposable {
  readonly #setup: DriveSetup
  readonly #fileSystem: FileSystem
  readonly #process: ChildProcess
  readonly #exited: Promise<unknown>

  private constructor(setup: DriveSetup, fileSystem: FileSystem) {
    this.#setup = setup
    this.#fileSystem = fileSystem
    // Detached, so that it outlives a Ctrl-C and can unmount.
    const options = { execArgv: [], detached: true }
    this.#process = fork(join(import.meta.dirname, 'drive-process.ts'), [JSON.stringify(setup)], options)
    this.#exited = once(this.#process, 'exit')
  }

  /** `mountPoint` must not exist yet. */
  static async create(mountPoint: string, fileSystem: FileSystem, seed: number): Promise<Drive> {
    const { type, sectorBytes } = fileSystem
    const file = `${mountPoint}.drive`
    await mkdir(mountPoint)
    await writeFile(file, '', { flag: 'wx' })
    // btrfs relies on its superblock of 4 KiB being written whole.
    const tornBytes = type === 'btrfs' ? 4096 : sectorBytes
    await using stack = new AsyncDisposableStack()
    const drive = stack.use(new Drive({ file, mountPoint, bytes: 2 ** 30, tornBytes, seed }, fileSystem))
    await drive.#reply()
    await drive.#mount(device => run(`mkfs.${type}`, '-q', ...mkfsOptions[type], device))
    stack.move()
    return drive
  }

  /** Sends an order to the drive's process. Await its reply before the next one. */
  order(order: Order): Promise<DriveState> {
    this.#process.send(order)
    return this.#reply()
  }

  /** Mounts what has survived a cut. The processes that use the drive must have been sent SIGKILL. */
  async powerOn(loss: Loss): Promise<void> {
    await this.order({ do: 'drain' })
    await eventually(waitMs, 'the unmount', () => run('umount', this.#setup.mountPoint).catch(() => null), 100)
    await eventually(
      waitMs,
      'the end of the loop device',
      async () => (await this.order({ do: 'report' })).openCount === 0,
    )
    await this.order({ do: 'restore', loss })
    await this.#mount()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#process.connected) this.#process.disconnect()
    await this.#exited
  }

  async #reply(): Promise<DriveState> {
    return (await within(waitMs, 'a reply of the drive', once(this.#process, 'message')))[0]
  }

  async #mount(format?: (device: string) => Promise<unknown>): Promise<void> {
    const { type, mountOptions, sectorBytes } = this.#fileSystem
    const device = await run('losetup', '--find', '--show', '--sector-size', String(sectorBytes), this.#setup.file)
    try {
      await format?.(device)
      await run('mount', '-t', type, '-o', mountOptions, device, this.#setup.mountPoint)
    } finally {
      // The kernel defers this until the unmount.
      await run('losetup', '--detach', device)
    }
  }
}
