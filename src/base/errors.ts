/**
 * Operational errors: failures that a correct program can meet on a real machine. Each has a code from the table below,
 * and the exit code to use if it ends the process. Error codes for Kafka clients are in `wire/kafka-errors.ts`, and
 * invariant violations in `invariant.ts`.
 */
export const exitCodes = {
  ok: 0,
  runtime: 1,
  usage: 2,
  /** A CLI command could not reach a broker. */
  unreachable: 3,
  /** The broker denied a CLI command's request. */
  denied: 4,
  /** A CLI command named a topic, group or file that does not exist. */
  notFound: 5,
  /** The `health` command found that the broker is not ready. */
  unhealthy: 6,
  storage: 70,
  config: 78,
} as const

const table = {
  /** A setting has a name or a value that cannot be used. */
  CONFIG: exitCodes.config,
  /** Another process uses the data directory. */
  DATA_DIR_IN_USE: exitCodes.config,
  /** The broker cannot bind to a port or address. */
  LISTEN: exitCodes.runtime,
  /** A file has a format or a version that this program does not know. */
  FORMAT: exitCodes.storage,
  /** A file's content does not match its checksum. */
  CORRUPT: exitCodes.storage,
  /** An fsync failed, or a write that cannot be retried. The process must stop. */
  DISK_FAILED: exitCodes.storage,
  /** The disk is currently full. The operation may be retried. */
  DISK_FULL: exitCodes.storage,
  /** The resource is closed or closing. */
  CLOSED: exitCodes.runtime,
  /** A limit was reached, and the wait for capacity timed out. The operation may be retried. */
  OVERLOADED: exitCodes.runtime,
  /** Compressed data decompresses to more than the reader's limit. */
  TOO_LARGE: exitCodes.runtime,
  /** Compressed data decompresses to more than this node's memory limit allows. A larger node may read it. */
  NO_MEMORY: exitCodes.runtime,
  /** The state machine rejected a metadata command, or the broker rejected a program's request. */
  REFUSED: exitCodes.runtime,
  /** An argument is invalid. */
  USAGE: exitCodes.usage,
  /** There is no such topic, partition or cursor. */
  NOT_FOUND: exitCodes.notFound,
  ALREADY_EXISTS: exitCodes.runtime,
  /** The offset is beyond the end of the log, or its records have been deleted. */
  OUT_OF_RANGE: exitCodes.runtime,
  /** A wait timed out. */
  TIMED_OUT: exitCodes.runtime,
  /** A client has no connection to a broker. It keeps trying. */
  UNREACHABLE: exitCodes.unreachable,
  /** A record's value is not JSON, or its topic's schema rejects it. */
  INVALID_RECORD: exitCodes.runtime,
  /** A consumer's group may have given its partitions to another member. */
  PARTITIONS_LOST: exitCodes.runtime,
  /** Another producer has taken the transactional id, or the coordinator has aborted a transaction by its timeout. */
  FENCED: exitCodes.runtime,
  /** A consumer's handler or hook has thrown. */
  HANDLER_FAILED: exitCodes.runtime,
  /** The client no longer holds the lock on a queue's job, so the job may be delivered again. */
  LOCK_LOST: exitCodes.runtime,
  /** The job whose result a program waits for is dead. */
  JOB_FAILED: exitCodes.runtime,
  /** A program has cancelled the call, or the running job or handler whose signal has this reason. */
  CANCELLED: exitCodes.runtime,
  /** The object store is not accepting requests now. The same request may be retried. */
  STORE_BUSY: exitCodes.runtime,
  /** The outcome of an object store request is unknown. Retry the same request with the same bytes. */
  STORE_UNKNOWN: exitCodes.runtime,
  /** The object store has no such object. */
  STORE_MISSING: exitCodes.notFound,
  /** The object store rejected the credentials or denied the operation. */
  STORE_DENIED: exitCodes.config,
  /** The bucket does not exist, the region is wrong, or the store lacks a required feature. */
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
 * Names for errno values that Node reports only as "Unknown system error -122" and the like. Linux and other systems
 * number them differently, but none of these numbers means a different file system error on another system.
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

/** Whether the work failed only because its owner was closed, as in a shutdown. */
export function isClosed(error: unknown): boolean {
  return error instanceof TidelogError && error.code === 'CLOSED'
}

/**
 * Whether a failed system call may succeed on a retry: the disk is full, file descriptors ran out, or an I/O error
 * occurred that may not recur.
 */
export function isTransient(error: unknown): boolean {
  const code = systemCode(error)
  return isDiskFull(error) || code === 'EMFILE' || code === 'ENFILE' || code === 'EIO'
}

/**
 * Whether the error means that the disk is full or a disk quota is exceeded. Unlike a disk failure, this condition is
 * temporary.
 */
export function isDiskFull(error: unknown): boolean {
  if (error instanceof TidelogError) return error.code === 'DISK_FULL'
  const code = systemCode(error)
  return code === 'ENOSPC' || code === 'EDQUOT'
}

/** The message of an ENOSPC error on a volume that has free space. */
export const noInodes = 'no inodes are left, so no file can be created'

/** What the operator can do about an error for which `isDiskFull` holds. */
export function fullDiskRemedy(error: unknown): string {
  return isError(error) && error.message.startsWith(noInodes) ? 'free some inodes' : 'free some space'
}

export function asError(error: unknown): Error {
  return isError(error) ? error : new Error(String(error))
}

/**
 * Not just `instanceof`: under Jest, Node's own modules throw errors from another realm, with another `Error` class.
 */
function isError(error: unknown): error is Error {
  return error instanceof Error || Object.prototype.toString.call(error) === '[object Error]'
}
