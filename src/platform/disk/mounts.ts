/** Inspects the mount options of the volume that holds a folder. */
import { readFile, realpath } from 'node:fs/promises'

export const mountInfoPath = '/proc/self/mountinfo'

/**
 * Whether locks taken here are invisible to other machines that mount the same volume: NFS with `nolock` or
 * `local_lock`, or SMB with `nobrl`.
 */
export async function hasLocalOnlyLocks(path: string): Promise<boolean> {
  try {
    return areLocksLocal(await readFile(mountInfoPath, 'utf8'), await realpath(path))
  } catch {
    // Not Linux, or the mount table is not readable.
    return false
  }
}

const localLockOptions: Readonly<Record<string, RegExp>> = {
  nfs: /(^|,)(nolock|local_lock=(all|posix))(,|$)/,
  nfs4: /(^|,)local_lock=(all|posix)(,|$)/,
  cifs: /(^|,)nobrl(,|$)/,
  smb3: /(^|,)nobrl(,|$)/,
}

export function areLocksLocal(mountInfo: string, path: string): boolean {
  const { type, options } = mountOf(mountInfo, path)
  return localLockOptions[type]?.test(options) ?? false
}

/** The mount that holds `path`. `mountInfo` has the format of /proc/self/mountinfo. */
export function mountOf(mountInfo: string, path: string) {
  let nearest = { mountPoint: '', type: '', options: '' }
  for (const line of mountInfo.split('\n')) {
    const [before = '', after = ''] = line.split(' - ')
    const mountPoint = unescaped(before.split(' ')[4] ?? '')
    const isAbove = mountPoint !== '' && `${path}/`.startsWith(mountPoint === '/' ? '/' : `${mountPoint}/`)
    // Of two mounts on the same point, the later one hides the earlier.
    if (!isAbove || mountPoint.length < nearest.mountPoint.length) continue
    const [type = '', , options = ''] = after.split(' ')
    nearest = { mountPoint, type, options }
  }
  return nearest
}

/** mountinfo escapes spaces and similar characters in octal, as in `\040`. */
function unescaped(text: string): string {
  return text.replaceAll(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)))
}
