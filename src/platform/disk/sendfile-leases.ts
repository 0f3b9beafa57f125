/**
 * Tracks files that are reserved for sendfile, whose bytes go to sockets without being read by this process
 * (`platform/native/send-file.ts`).
 *
 * With sendfile, the kernel copies nothing. The file's pages stay in the socket queues until the clients have read
 * them, which may be long after the send has returned. Truncating a file zeroes the rest of the page cache folio (a
 * group of pages) at the new end, and a client would receive those zeros. So files are truncated only at folio
 * boundaries, and a reserved file may be unlinked but not truncated until its reservation ends.
 */
import { constants } from 'node:os'
import { openFilesLimit } from '../open-files.ts'

/** The function that `send-file.c` exports. */
export type SendFile = (
  socket: number,
  head: Buffer,
  file: number,
  position: number,
  length: number,
) => Promise<readonly [sent: number, error: number]>

/**
 * Files that sendfile may ever have read are truncated at multiples of this size. It is the largest page cache folio with 4
 * KiB pages, the only page size that `send-file.c` supports.
 */
export const cutBytes = 2 << 20
/**
 * The most files reserved for sendfile at once, because each holds a descriptor, even if removed. Further files are
 * read normally.
 */
const lentMax = Math.floor(openFilesLimit() / 8)

const { EINVAL, ENOSYS, EOPNOTSUPP, EPERM } = constants.errno
/**
 * The errors with which a file system or kernel reports that it does not support sendfile. They would recur on every
 * call.
 */
const refusals: ReadonlySet<number> = new Set([EINVAL, ENOSYS, EOPNOTSUPP, EPERM])

interface Holders {
  count: number
  readonly promise: Promise<void>
  readonly resolve: () => void
}

export class SendfileReservations {
  readonly #onRefused: (errno: number) => void
  /** The current sendfile reservations of each file, by inode. */
  readonly #holders = new Map<number, Holders>()
  #send: SendFile | null = null
  #lent = 0

  /** `onRefused` is called when sendfile is turned off because the kernel does not support it here. */
  constructor(onRefused: (errno: number) => void) {
    this.#onRefused = onRefused
  }

  /** Enables sendfile. */
  begin(send: SendFile): void {
    this.#send = send
  }

  get isOn(): boolean {
    return this.#send !== null
  }

  /** Reserves a file for sendfile, which keeps it from being truncated until `giveBack`. Null if sendfile is off or at its limit. */
  take(inode: number): SendFile | null {
    const send = this.#send
    if (send === null || this.#lent >= lentMax) return null
    this.#lent++
    const holders = this.#holders.get(inode) ?? { count: 0, ...Promise.withResolvers<void>() }
    holders.count++
    this.#holders.set(inode, holders)
    return async (...what) => {
      const [sent, error] = await sendOrNot(send, what)
      if (refusals.has(error)) this.#end(error)
      return [sent, error]
    }
  }

  giveBack(inode: number): void {
    this.#lent--
    const holders = this.#holders.get(inode)
    if (holders === undefined || --holders.count > 0) return
    this.#holders.delete(inode)
    holders.resolve()
  }

  /** Resolves when the file's last reservation has ended. Returns null if it has none. */
  untilBack(inode: number): Promise<void> | null {
    return this.#holders.get(inode)?.promise ?? null
  }

  #end(error: number): void {
    if (this.#send === null) return
    this.#send = null
    this.#onRefused(error)
  }
}

/**
 * Calls `send`, and reports 0 bytes sent if it throws for lack of a thread or memory. The caller then reads the bytes
 * normally this time.
 */
async function sendOrNot(send: SendFile, what: Parameters<SendFile>): ReturnType<SendFile> {
  try {
    return await send(...what)
  } catch {
    return [0, 0]
  }
}
