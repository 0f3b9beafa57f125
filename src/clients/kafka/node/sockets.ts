/** The client's TCP and TLS sockets, and what their errors mean for a user. */
import { connect, isIP, type OnReadOpts, type Socket } from 'node:net'
import type { ConnectionOptions } from 'node:tls'
import { asError, TidelogError } from '../../../base/errors.ts'
import type { Address, Host, SocketFailure } from '../api/host.ts'

/** Makes the kernel notice a broker that has vanished, and keeps routers from forgetting the connection. */
const keepAliveMs = 60_000
/** Smaller requests are joined into one write, which is one packet and one TLS record. */
const joinedBytesMax = 16 << 10
/** All sockets read into this, which spares a stream and an allocation for each read. */
const buffer = Buffer.allocUnsafeSlow(256 << 10)

type Open = (options: Address & { readonly onread: OnReadOpts }) => Socket

/** Throws `CONFIG` for a key or certificate that cannot be used. */
export function dialerFor(tls: boolean | ConnectionOptions): Host['dial'] {
  const open: Open = tls === false ? connect : tlsOpener(tls === true ? {} : tls)
  return (address, { onData, onClose }) => {
    let socket: Socket | null = null
    let isClosed = false
    const end = (failure: SocketFailure) => {
      if (!isClosed) onClose(failure)
      close()
    }
    const close = () => {
      isClosed = true
      socket?.destroy()
    }
    try {
      const callback = (length: number) => {
        onData(buffer.subarray(0, length))
        return true
      }
      socket = open({ host: address.host, port: address.port, onread: { buffer, callback } })
      socket.setNoDelay(true).unref()
      // If this is set earlier, a system that refuses the option, such as Wine, fails the whole connection.
      socket.once('connect', () => socket?.setKeepAlive(true, keepAliveMs))
      // A runtime that ignores `onread` emits `data`.
      socket.on('data', onData).on('error', error => end(failureOf(error)))
      socket.on('close', () => end({ problem: 'it closed the connection' }))
    } catch (error) {
      // Metadata can name a port or a host that Node refuses at once.
      void Promise.resolve().then(() => end(failureOf(asError(error))))
    }
    return { write: chunks => void (socket && write(socket, chunks)), close }
  }
}

function write(socket: Socket, chunks: readonly Buffer[]): void {
  if (chunks.reduce((bytes, { length }) => bytes + length, 0) <= joinedBytesMax) {
    socket.write(chunks.length === 1 ? (chunks[0] as Buffer) : Buffer.concat(chunks))
    return
  }
  socket.cork()
  for (const chunk of chunks) socket.write(chunk)
  socket.uncork()
}

function tlsOpener(options: ConnectionOptions): Open {
  // Importing it would add a fifth to the client's start, also without TLS.
  const { connect: connectTls, createSecureContext } = process.getBuiltinModule('node:tls')
  for (const name of ['ca', 'cert', 'key'] as const) {
    if ([options[name]].flat().some(text => typeof text === 'string' && !text.includes('-----BEGIN'))) {
      throw new TidelogError('CONFIG', `tls.${name} must be the contents of a PEM file, not its path.`)
    }
  }
  try {
    if (options.key !== undefined || options.pfx !== undefined) createSecureContext(options)
  } catch (error) {
    throw new TidelogError('CONFIG', `The key or certificate in tls cannot be used: ${asError(error).message}`, error)
  }
  // Node sends no server name by itself, and proxies route by it.
  return to => connectTls({ ...serverNameOf(to.host), ...options, ...to })
}

/**
 * Java's brokers end a handshake whose server name has a final dot or an underscore. Without a server name, Node checks
 * the certificate against the host.
 */
function serverNameOf(host: string): { servername?: string } {
  return isIP(host) !== 0 || host.includes('_') ? {} : { servername: host.replace(/\.$/, '') }
}

const addressAdvice =
  "Check the address. If it is not the one that you gave, correct the broker's advertised.listeners."

const known: readonly (readonly [code: RegExp, failure: SocketFailure])[] = [
  [/^ECONNREFUSED$/, { problem: 'nothing listens there', advice: `Is the broker running? ${addressAdvice}` }],
  [/^(?:ENOTFOUND|EAI_)/, { problem: 'its name does not resolve', advice: addressAdvice }],
  [/^E(?:HOSTUNREACH|NETUNREACH|TIMEDOUT)$/, { problem: 'the network does not reach it', advice: addressAdvice }],
  [/^E(?:CONNRESET|PIPE)$/, { problem: 'it closed the connection' }],
  [
    /SELF_SIGNED|UNABLE_TO_(?:GET_ISSUER|VERIFY_LEAF)|CERT_SIGNATURE_FAILURE/,
    {
      problem: 'its certificate is not from a trusted CA',
      advice: "Set tls.ca to the CA's certificate.",
      isMisconfigured: true,
    },
  ],
  [
    /CERT_ALTNAME/,
    {
      problem: 'its certificate is for another name',
      advice: 'Use a name that the certificate has.',
      isMisconfigured: true,
    },
  ],
  [
    /ALERT_(?:CERTIFICATE|BAD_CERTIFICATE|UNKNOWN_CA|HANDSHAKE_FAILURE)/,
    {
      problem: 'it refused the TLS handshake',
      advice: 'If it needs a client certificate, set tls.cert and tls.key to one that it trusts.',
      isMisconfigured: true,
    },
  ],
  [
    /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/,
    { problem: 'that port does not use TLS', advice: 'Check the port, or leave out tls.', isMisconfigured: true },
  ],
  [
    /CERT|_SSL_|_TLS_/,
    { problem: 'TLS failed', advice: "Check the broker's certificate and the option tls.", isMisconfigured: true },
  ],
]

/** The message has the system's code, but not its text, which would differ from one attempt to the next. */
function failureOf(error: Error): SocketFailure {
  const code = String((error as NodeJS.ErrnoException).code ?? '')
  const failure = known.find(([pattern]) => pattern.test(code))?.[1]
  return failure
    ? { ...failure, problem: `${failure.problem} (${code})`, cause: error }
    : { problem: error.message, cause: error }
}
