/** All that the client's core knows of the world. `node/` supplies the machine's, and the simulator its own. */
import type { Clock } from '../../../io/clock.ts'
import type { Random } from '../../../io/random.ts'
import type { MessageCodecs } from '../../../wire/old-messages.ts'

export interface Host {
  readonly clock: Clock
  readonly random: Random
  readonly codecs: MessageCodecs
  readonly hashes: Hashes
  /** Runs `task` after the sockets and timers that are due have had their turn. */
  soon(task: () => void): void
  /** Opens a connection, with TLS if the client has it. Calls no listener before it returns. */
  dial(address: Address, listener: SocketListener): Socket
  /** Keeps the process alive until the returned function is called. Sockets and timers do not. */
  keepAlive(): () => void
  /** Carries a value through all that a task starts, as `AsyncLocalStorage` does. */
  readonly context: { run<T>(value: object, task: () => T): T; getStore(): object | undefined }
  /** Shows an error for which the program has no `onError`. */
  warn(error: unknown): void
}

export interface Address {
  readonly host: string
  readonly port: number
}

export interface SocketListener {
  /** The chunk may be reused when this returns. */
  onData(chunk: Buffer): void
  /** Called once, unless the client closes the socket first. `problem` is a phrase, such as "it refused the connection". */
  onClose(failure: SocketFailure): void
}

export interface SocketFailure {
  readonly problem: string
  /** A sentence that tells the user what to check. */
  readonly advice?: string
  /** True if only a change of options or certificates can help. */
  readonly isMisconfigured?: boolean
  readonly cause?: unknown
}

export interface Socket {
  /** May be called before the connection is open. The client never changes the chunks afterwards. */
  write(chunks: readonly Buffer[]): void
  close(): void
}

export type HashName = 'sha256' | 'sha512'

/** What SCRAM needs. */
export interface Hashes {
  hash(name: HashName, bytes: Buffer): Buffer
  hmac(name: HashName, key: Buffer, text: string): Buffer
  /** PBKDF2, with a key as long as the hash. */
  derive(name: HashName, password: string, salt: Buffer, iterations: number): Promise<Buffer>
}

export const addressText = ({ host, port }: Address): string => `${host.includes(':') ? `[${host}]` : host}:${port}`
