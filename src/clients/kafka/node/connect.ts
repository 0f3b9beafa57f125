/** `connect()`: the client on Node.js, Bun or Deno. This folder is all of the client that touches the machine. */
import { createHash, createHmac, pbkdf2, randomBytes } from 'node:crypto'
import { promisify } from 'node:util'
import { nodeClock } from '../../../platform/clock.ts'
import { keepAlive, setImmediate } from '../../../platform/real-time.ts'
import type { Hashes } from '../api/host.ts'
import type { ConnectOptions, Kafka } from '../api/types.ts'
import { KafkaClient } from '../client.ts'
import { messageOf } from '../core/failures.ts'
import { settingsOf } from '../core/settings.ts'
import { portableCodecs } from './codecs.ts'
import { dialerFor } from './sockets.ts'

export const nodeHashes: Hashes = {
  hash: (name, bytes) => createHash(name).update(bytes).digest(),
  hmac: (name, key, text) => createHmac(name, key).update(text).digest(),
  derive: (name, password, salt, iterations) =>
    promisify(pbkdf2)(password, salt, iterations, name === 'sha256' ? 32 : 64, name),
}

/**
 * Creates a client, which connects on first use. Any one broker's address is enough to find the others. Throws `CONFIG`
 * for an invalid address or option.
 *
 *     await using kafka = connect('a.example:9092', { user, password, tls: true })
 *     await kafka.topic<Order>('orders').produce({ key: 'ada', value: { amount: 3 } })
 */
export function connect(brokers: string | readonly string[], options: ConnectOptions = {}): Kafka {
  settingsOf(brokers, options)
  const host = {
    clock: nodeClock,
    random: { bytes: (length: number) => randomBytes(length) },
    codecs: portableCodecs,
    hashes: nodeHashes,
    soon: setImmediate,
    dial: dialerFor(options.tls ?? false),
    keepAlive,
    warn: (error: unknown) => process.emitWarning(messageOf(error), 'TidelogWarning'),
  }
  return new KafkaClient(host, brokers, options)
}
