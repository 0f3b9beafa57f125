/**
 * Operating errors: what can go wrong with a healthy program on a real machine. Each has a code from this table and, where
 * the process must end because of it, the exit code that it ends with. Outcomes told to Kafka clients are not here
 * (`wire/kafka-errors.ts`), nor are broken invariants (`invariant.ts`).
 */
export const exitCodes = {
  ok: 0,
  runtime: 1,
  usage: 2,
  /** Of a command: no broker answers there. */
  unreachable: 3,
  /** Of a command: the broker does not allow it. */
  denied: 4,
  /** Of a command: there is no such topic, group or file. */
  notFound: 5,
  /** Of `health`: the broker says that it is not ready. */
  unhealthy: 6,
  storage: 70,
  config: 78,
} as const

const table = {
  /** A setting has a name or a value that cannot be used. */
  CONFIG: exitCodes.config,
  /** Another process uses the data directory. */
  DATA_DIR_IN_USE: exitCodes.config,
  /** A port or an address cannot be listened on. */
  LISTEN: exitCodes.runtime,
  /** A file has a format or a version that this program does not know. */
  FORMAT: exitCodes.storage,
  /** A file's content does not match its checksum. */
  CORRUPT: exitCodes.storage,
  /** The disk failed a sync, or a write that cannot be repeated. The process must stop. */
  DISK_FAILED: exitCodes.storage,
  /** There is no space left for now; the operation may be repeated. */
  DISK_FULL: exitCodes.storage,
  /** The thing is closed or being closed. */
  CLOSED: exitCodes.runtime,
  /** A bound was reached and its wait is over; the operation may be repeated. */
  OVERLOADED: exitCodes.runtime,
  /** Compressed data unfolds to more than its reader takes. */
  TOO_LARGE: exitCodes.runtime,
  /** A metadata command was refused by the state machine, or what a program asks of its broker by that. */
  REFUSED: exitCodes.runtime,
  /** An argument cannot be used. */
  USAGE: exitCodes.usage,
  /** There is no such topic, partition or cursor. */
  NOT_FOUND: exitCodes.notFound,
  ALREADY_EXISTS: exitCodes.runtime,
  /** There are no records at that offset, or none any more. */
  OUT_OF_RANGE: exitCodes.runtime,
  /** What was waited for has not come about in time. */
  TIMED_OUT: exitCodes.runtime,
  /** A job of a queue is no longer locked for this client, and may be delivered again. */
  LOCK_LOST: exitCodes.runtime,
  /** The object store takes nothing now: the same request may be made again. */
  STORE_BUSY: exitCodes.runtime,
  /** Nobody knows whether the object store did it: the same request, with the same bytes, again. */
  STORE_UNKNOWN: exitCodes.runtime,
  /** The object store has no such object. */
  STORE_MISSING: exitCodes.notFound,
  /** The object store does not know the credentials, or does not allow it. */
  STORE_DENIED: exitCodes.config,
  /** No such bucket, the wrong region, or a store that lacks what is needed. */
  STORE_UNFIT: exitCodes.config,
} as const

export type ErrorCode = keyof typeof table

export class TidelogError extends Error {
  override readonly name = 'TidelogError'
  readonly code: ErrorCode

  constructor(code: ErrorCode, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause })
    this.code = code
  }

  get exitCode(): number {
    return table[this.code]
  }
}

/**
 * What Node has no name for, by errno; their `code` is "Unknown system error -122". Linux and the others number differently, and
 * none of these numbers is another error of a file system elsewhere.
 */
const unnamed: Readonly<Record<number, string>> = { 122: 'EDQUOT', 69: 'EDQUOT', 116: 'ESTALE', 117: 'EUCLEAN' }

/** The `code` of a system error (`ENOSPC`, `EIO` …), or null for anything else. */
export function systemCode(error: unknown): string | null {
  if (!isError(error)) return null
  const { code, errno } = error as NodeJS.ErrnoException
  if (typeof code !== 'string') return null
  if (/^E[A-Z0-9]+$/.test(code)) return code
  return (errno !== undefined && unnamed[Math.abs(errno)]) || null
}

/** Whether a call to the system may succeed later: no space, no descriptors, or an error that it may not repeat. */
export function isPassing(error: unknown): boolean {
  const code = systemCode(error)
  return isDiskFull(error) || code === 'EMFILE' || code === 'ENFILE' || code === 'EIO'
}

/** Whether the system says that there is no room (the disk's or a quota's): a state that passes, unlike a broken disk. */
export function isDiskFull(error: unknown): boolean {
  if (error instanceof TidelogError) return error.code === 'DISK_FULL'
  const code = systemCode(error)
  return code === 'ENOSPC' || code === 'EDQUOT'
}

export function asError(error: unknown): Error {
  return isError(error) ? error : new Error(String(error))
}

/** Under Jest the errors of Node's own modules come from another realm, and are no instances of this `Error`. */
function isError(error: unknown): error is Error {
  return error instanceof Error || Object.prototype.toString.call(error) === '[object Error]'
}
