/**
 * Single requests to a broker, encoded with our own message tables.
 *
 * The command line has a second Kafka client, the library behind `connection.ts`, and neither can replace the other. The library has no
 * codecs for tidelog's own APIs (backup, recover, give-up, sweep), and loading it costs more CPU time than all the rest of a `health` probe.
 * This file has no leader routing, group membership, idempotence, compression or SASL; for TLS and SASL it borrows the library's socket.
 */
import { connect, type Socket } from 'node:net'
import { exitCodes } from '../../base/errors.ts'
import type { Rope } from '../../base/rope.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../wire/exchange.ts'
import { FrameReader } from '../../wire/frame.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { CliError } from '../terminal/failure.ts'
import { type ClientSecurity, kafkaSecurity } from './client-config.ts'
import { tokenOf } from './oauth/login.ts'

const answerMsMax = 3_000
const answerBytesMax = 16 << 20
/** Kafka's config source of a value that nothing has set. */
const defaultSource = 5
const brokerResource = 4
/** Higher than the ids of the client library, which may authenticate again on the same socket. */
const correlationId = 1 << 30

export interface BrokerConnection {
  ask<A extends Api>(api: A, version: number, body: Draft<A['request']>): Promise<Body<A['response']>>
}

/**
 * Runs `task` on a new connection to the broker. Rejects if the broker does not respond, or closes the connection
 * because it does not know a request.
 */
export async function withBroker<T>(
  address: Address,
  task: (broker: BrokerConnection) => Promise<T>,
  waitMsMax = answerMsMax,
): Promise<T> {
  const limits = { connectMsMax: answerMsMax, silentMsMax: waitMsMax, responseBytesMax: answerBytesMax }
  const broker = await openBroker(address, kafkaSecurity(), limits)
  try {
    return await task(broker)
  } finally {
    broker.close()
  }
}

export interface ConnectionLimits {
  /** For the TLS handshake and the authentication. */
  readonly connectMsMax: number
  /** The connection is closed when no byte has passed for this long. */
  readonly silentMsMax: number
  readonly responseBytesMax: number
}

/** Opens a connection for one request at a time. The caller closes it. */
export async function openBroker(
  address: Address,
  security: ClientSecurity,
  limits: ConnectionLimits,
): Promise<BrokerConnection & { readonly close: () => void }> {
  const { socket, renewSession } = await socketTo(address, security, limits.connectMsMax)
  socket.setTimeout(limits.silentMsMax, () => socket.destroy(new Error('no answer')))
  // Ignore socket errors between requests. The next request reports them.
  socket.on('error', () => undefined)
  return {
    async ask(api, version, body) {
      await renewSession?.()
      socket.cork()
      for (const chunk of encodeRequest(api, version, { correlationId, clientId: 'tidelog-cli' }, body).chunks)
        socket.write(chunk)
      socket.uncork()
      const response = decodeResponse(api, version, await nextFrame(socket, limits.responseBytesMax))
      if (response.correlationId !== correlationId) throw new Error('the response belongs to another request')
      return response.body
    },
    close: () => void socket.destroy(),
  }
}

/** Opens a socket to the broker. If TLS or SASL is configured, the client library sets up the connection. */
async function socketTo(
  { host, port }: Address,
  security: ClientSecurity,
  connectTimeout: number,
): Promise<{ readonly socket: Socket; readonly renewSession?: () => Promise<void> }> {
  if (security.tls === undefined && security.sasl === undefined)
    return { socket: connect({ host, port, noDelay: true }) }
  await tokenOf(security.sasl)
  const { Connection } = await import('@platformatic/kafka')
  const connection = new Connection('tidelog-cli', { connectTimeout, ...security })
  connection.on('error', () => undefined)
  // The library's timer would authenticate again in the middle of our requests, and never see the broker's responses.
  let isDue = false
  connection.reauthenticate = () => {
    isDue = true
  }
  try {
    await connection.connect(host, port)
  } catch (error) {
    connection.socket?.destroy()
    throw error
  }
  const { socket } = connection
  const [libraryReader] = socket.listeners('data') as [(chunk: Buffer) => void]
  // Closing the library's connection cancels its timer.
  socket.off('data', libraryReader).once('close', () => connection.close(() => undefined))
  const renewSession = async () => {
    if (!isDue || socket.destroyed) return
    isDue = false
    await tokenOf(security.sasl)
    const ready = connection.ready()
    socket.on('data', libraryReader)
    Connection.prototype.reauthenticate.call(connection)
    await ready.finally(() => socket.off('data', libraryReader))
  }
  return { socket, renewSession }
}

/**
 * Reads one of the broker's own configs. `value` is null if the broker does not have that config, and `isSet` is false
 * if it has the default. Rejects with exit code `denied` if an ACL is missing.
 */
export function brokerConfigAt(
  address: Address,
  configName: string,
): Promise<{ readonly value: string | null; readonly isSet: boolean; readonly isShared: boolean }> {
  return withBroker(address, async broker => {
    const { brokers } = await broker.ask(apis.metadata, 1, { topics: [] })
    // A broker describes only its own configs, and Metadata does not say which broker responded. So ask for every node
    // id.
    const askAs = async (nodes: readonly { readonly nodeId: number }[]) => {
      const about = { resourceType: brokerResource, configurationKeys: [configName] }
      const resources = nodes.map(({ nodeId }) => ({ ...about, resourceName: String(nodeId) }))
      return (await broker.ask(apis.describeConfigs, 1, { resources })).results
    }
    let results = await askAs(brokers)
    if (results.every(({ errorCode }) => errorCode !== 0)) {
      // Metadata does not list storage nodes, so try the ids from ListNodes. Older releases close the connection on
      // that request.
      const { listNodesApi } = await import('../../broker/internal/messages.ts')
      const all = await broker.ask(listNodesApi, 0, {}).catch(() => null)
      if (all?.errorCode === 0) results = await askAs(all.nodes)
    }
    if (results.some(({ errorCode }) => errorCode === kafkaErrors.CLUSTER_AUTHORIZATION_FAILED)) {
      const missing = 'an ACL that allows DESCRIBE_CONFIGS on the cluster'
      throw new CliError(
        exitCodes.denied,
        `the broker at ${addressText(address)} reports ${configName} only with ${missing}`,
      )
    }
    const config = results.flatMap(({ configs }) => configs).find(({ name }) => name === configName)
    const isSet = config !== undefined && config.configSource !== defaultSource
    return {
      value: config?.value ?? null,
      isSet,
      isShared: brokers.length === 1 && brokers[0]?.nodeId === sharedBrokerId,
    }
  })
}

function nextFrame(socket: Socket, bytesMax: number): Promise<Rope> {
  if (socket.destroyed) return Promise.reject(socket.errored ?? new Error('closed'))
  const frames = new FrameReader({ bytesMin: 4, bytesMax })
  return new Promise((resolve, reject) => {
    const onEnd = (error: Error) => reject(error)
    const onClose = () => reject(new Error('closed'))
    const onData = (chunk: Buffer) => {
      try {
        frames.push(chunk)
        const frame = frames.next()
        if (frame === null) return
        socket.off('data', onData).off('error', onEnd).off('close', onClose)
        resolve(frame)
      } catch (error) {
        reject(error as Error)
      }
    }
    socket.on('data', onData).once('error', onEnd).once('close', onClose)
  })
}
