/** Tells the errors of local files from those of connections. */
import { fullDiskRemedy, isDiskFull, systemCode } from '../../base/errors.ts'

/** Calls on a file name its path. Those on an open file do not, and `read` and `write` are also calls on sockets. */
export function isFileError(error: Error): boolean {
  const { path, syscall = '' } = error as NodeJS.ErrnoException
  const code = systemCode(error)
  if (code === null || syscall === 'connect') return false
  return path !== undefined || /^f[a-z]+$/.test(syscall) || fileCodes.has(code)
}

const fileCodes: ReadonlySet<string> = new Set(
  'ENOSPC EDQUOT EFBIG EROFS EIO EISDIR ESTALE EUCLEAN EBADMSG EBADF'.split(' '),
)

export function fileErrorText(error: Error): string {
  const { path } = error as NodeJS.ErrnoException
  if (!isDiskFull(error))
    return path === undefined || error.message.includes(path) ? error.message : `${path}: ${error.message}`
  return `the disk ${path === undefined ? 'of this machine' : `of ${path}`} is full (${systemCode(error)}); ${fullDiskRemedy(error)}`
}

/** Lets the error of an open file name the folder in which the command works. */
export function withFolder(error: unknown, folder: string): unknown {
  if (error instanceof Error && isFileError(error)) {
    const failed = error as NodeJS.ErrnoException
    if (failed.path === undefined || isDiskFull(error)) failed.path = folder
  }
  return error
}
