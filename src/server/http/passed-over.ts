/**
 * Ignores a request's offer to upgrade to another protocol, such as `curl --http2` makes. The request is served as
 * plain HTTP/1.1.
 */
import type { IncomingMessage, Server } from 'node:http'
import type { Duplex } from 'node:stream'

const ofOffer: ReadonlySet<string> = new Set(['upgrade', 'http2-settings'])

/**
 * Hands the connection back to the server, and replays the request without its upgrade headers. Before version 24.9,
 * Node has no other way to decline an upgrade.
 */
export function declineUpgrade(server: Server, request: IncomingMessage, socket: Duplex, head: Buffer): void {
  const { method, url, httpVersion, rawHeaders } = request
  const lines = [`${method} ${url} HTTP/${httpVersion}`]
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const [name = '', value = ''] = rawHeaders.slice(i, i + 2)
    const left = name.toLowerCase() === 'connection' ? withoutOffer(value) : value
    if (!ofOffer.has(name.toLowerCase()) && (left !== '' || value === '')) lines.push(`${name}: ${left}`)
  }
  socket.unshift(Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1'), head]))
  server.emit('encrypted' in socket ? 'secureConnection' : 'connection', socket)
}

function withoutOffer(connection: string): string {
  const options = connection.split(',').map(option => option.trim())
  return options.filter(option => !ofOffer.has(option.toLowerCase())).join(', ')
}
