/**
 * The folder for compiled code: the native add-ons and Node's compile cache. This process executes the code that it
 * finds there, so it uses the folder only if no other user can write to it or replace it.
 */
import { lstat, mkdir, realpath } from 'node:fs/promises'
import { homedir } from 'node:os'
import { dirname, isAbsolute, join } from 'node:path'

interface Owned {
  readonly uid: number
  readonly mode: number
}

/**
 * Returns systemd's cache folder for the service, or else the user's. A relative `XDG_CACHE_HOME` is ignored, as its
 * specification requires.
 */
export function cacheFolder(): string {
  const { CACHE_DIRECTORY: ofService, XDG_CACHE_HOME: ofUser = '' } = process.env
  return ofService?.split(':')[0] || join(isAbsolute(ofUser) ? ofUser : join(homedir(), '.cache'), 'tidelog')
}

/** Creates the folder if it is missing, and returns its real path. Throws if another user could change what is in it. */
export async function privateFolder(path: string): Promise<string> {
  if (!isAbsolute(path)) throw new Error(`${path} is not an absolute path`)
  // Windows has access lists instead of modes, and those of a user's profile keep other users out.
  const hasModes = process.platform !== 'win32'
  // Checked before anything is created: under sudo, root must not leave its folders in another user's home.
  if (hasModes) await mustBeTrusted(await nearestExisting(path))
  await mkdir(path, { recursive: true, mode: 0o700 })
  const folder = await realpath(path)
  if (!hasModes) return folder
  if (!isPrivate(await lstat(folder))) throw new Error(`others can write to ${folder}`)
  await mustBeTrusted(dirname(folder))
  return folder
}

/** Whether a file or folder belongs to this user, and no other user can write to it. */
export const isPrivate = ({ uid, mode }: Owned) => uid === process.geteuid?.() && (mode & 0o022) === 0

/** The real path of `path`, or of its nearest ancestor that exists. */
function nearestExisting(path: string): Promise<string> {
  return realpath(path).catch(error =>
    path === dirname(path) ? Promise.reject(error) : nearestExisting(dirname(path)),
  )
}

/**
 * Throws if another user could replace the folder or one of its ancestors. A sticky folder such as /tmp is safe: other
 * users can add entries there but cannot replace ours.
 */
async function mustBeTrusted(folder: string): Promise<void> {
  for (let at = folder; ; at = dirname(at)) {
    const { uid, mode } = await lstat(at)
    const isOwnerTrusted = uid === 0 || uid === process.geteuid?.()
    const isSticky = (mode & 0o1000) !== 0
    if (!isOwnerTrusted || ((mode & 0o022) !== 0 && !isSticky)) throw new Error(`others can write to ${at}`)
    if (at === dirname(at)) return
  }
}
