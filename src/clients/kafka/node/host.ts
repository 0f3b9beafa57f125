/** The client's host on Node.js, Bun or Deno. This folder is all of the client that touches the machine. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { createHash, createHmac, pbkdf2, randomBytes } from 'node:crypto'
import type { ConnectionOptions } from 'node:tls'
import { promisify } from 'node:util'
import { nodeClock } from '../../../platform/clock.ts'
import { keepAlive, setImmediate } from '../../../platform/real-time.ts'
import type { Hashes, Host } from '../api/host.ts'
import { messageOf } from '../core/failures.ts'
import { portableCodecs } from './codecs.ts'
import { dialerFor } from './sockets.ts'

export const nodeHashes: Hashes = {
  hash: (name, bytes) => createHash(name).update(bytes).digest(),
  hmac: (name, key, text) => createHmac(name, key).update(text).digest(),
  derive: (name, password, salt, iterations) =>
    promisify(pbkdf2)(password, salt, iterations, name === 'sha256' ? 32 : 64, name),
}

/** All clients share it, because Node.js 22 keeps each one that was ever used. */
export const nodeContext = new AsyncLocalStorage<object>()

/** Throws `CONFIG` for a key or certificate that cannot be used. */
export const nodeHost = (tls: boolean | ConnectionOptions): Host => ({
  clock: nodeClock,
  random: { bytes: length => randomBytes(length) },
  codecs: portableCodecs,
  hashes: nodeHashes,
  soon: setImmediate,
  dial: dialerFor(tls),
  keepAlive,
  context: nodeContext,
  warn: error => process.emitWarning(messageOf(error), 'TidelogWarning'),
})
