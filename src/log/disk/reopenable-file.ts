/**
 * A file whose descriptor can be replaced. A sync that fails on a full disk reports the error once, to one descriptor,
 * and the data that it covered may be lost. All of that data is then written again through a descriptor opened
 * afterwards.
 */
import type { Disk, DiskFile } from '../../io/disk.ts'

interface CurrentDescriptor {
  readonly file: DiskFile
  readers: number
  isSpent: boolean
}

export class ReopenableFile implements DiskFile {
  readonly #disk: Disk
  readonly #path: string
  #held: CurrentDescriptor

  private constructor(disk: Disk, path: string, file: DiskFile) {
    this.#disk = disk
    this.#path = path
    this.#held = { file, readers: 0, isSpent: false }
  }

  static async open(disk: Disk, path: string, mode: 'write' | 'create'): Promise<ReopenableFile> {
    return new ReopenableFile(disk, path, await disk.open(path, mode))
  }

  /**
   * Replaces the descriptor with a new one. Only the file's writer may call this, and only while no write is in flight.
   * Reads in flight finish on the old descriptor.
   */
  async renew(): Promise<void> {
    const file = await this.#disk.open(this.#path, 'write')
    const spent = this.#held
    this.#held = { file, readers: 0, isSpent: false }
    spent.isSpent = true
    await closeUnread(spent)
  }

  async read(target: Buffer, position: number): Promise<number> {
    const held = this.#held
    held.readers++
    try {
      return await held.file.read(target, position)
    } finally {
      held.readers--
      if (held.isSpent) await closeUnread(held)
    }
  }

  write(chunks: readonly Buffer[], position: number): Promise<void> {
    return this.#held.file.write(chunks, position)
  }

  writeSynced(chunks: readonly Buffer[], position: number): Promise<void> {
    return this.#held.file.writeSynced(chunks, position)
  }

  sync(): Promise<void> {
    return this.#held.file.sync()
  }

  truncate(size: number): Promise<void> {
    return this.#held.file.truncate(size)
  }

  size(): Promise<number> {
    return this.#held.file.size()
  }

  close(): Promise<void> {
    return this.#held.file.close()
  }
}

/**
 * Closes the descriptor if it has no readers. A close error is ignored, because the descriptor's sync has failed
 * already.
 */
async function closeUnread({ file, readers }: CurrentDescriptor): Promise<void> {
  if (readers === 0) await file.close().catch(() => {})
}
