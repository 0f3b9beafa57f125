/** ext4 on a simulated cloud volume (`volume-process.ts`). It touches only its own loop device and mounts. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { run, withoutDrives } from '../../test/power-cuts/drive.ts'
import { eventually, within } from '../../test/support/waiting.ts'

export interface VolumeCounts {
  readonly readMb: number
  readonly writes: number
  readonly writtenMb: number
  /** The sum of the times of all writes. */
  readonly writeMs: number
}

const waitMs = 60_000
const sectorMb = 512e-6

/** Mounts a volume on the folder until the stack is disposed of. Returns a function that reads the kernel's counters. */
export async function mountVolume(mountPoint: string, stack: AsyncDisposableStack): Promise<() => VolumeCounts> {
  if (withoutDrives) throw new Error(`a simulated volume ${withoutDrives}`)
  const image = `${mountPoint}.volume`
  await run('truncate', '-s', '64G', image)
  await run('mkfs.ext4', '-q', '-E', 'nodiscard,lazy_journal_init=1,lazy_itable_init=1', image)
  // Detached, so that it outlives a Ctrl-C and can unmount.
  const options = { execArgv: [], detached: true }
  const server = fork(join(import.meta.dirname, 'volume-process.ts'), [image, mountPoint], options)
  const exited = once(server, 'exit')
  stack.defer(async () => {
    if (server.connected) server.disconnect()
    await exited
  })
  await within(waitMs, 'the start of the volume', once(server, 'message'))
  const device = await run('losetup', '--find', '--show', '--direct-io=on', '--sector-size', '512', image)
  try {
    await run('mount', '-o', 'noinit_itable', device, mountPoint)
  } finally {
    // The kernel defers this until the unmount.
    await run('losetup', '--detach', device)
  }
  stack.defer(async () => {
    await eventually(waitMs, 'the unmount', () => run('umount', mountPoint).catch(() => null), 100)
  })
  return () => {
    const fields = readFileSync(`/sys/block/${basename(device)}/stat`, 'utf8')
      .trim()
      .split(/\s+/)
      .map(Number)
    const [, , sectorsRead = 0, , writes = 0, , sectorsWritten = 0, writeMs = 0] = fields
    return { readMb: sectorsRead * sectorMb, writes, writtenMb: sectorsWritten * sectorMb, writeMs }
  }
}
