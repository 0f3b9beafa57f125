/** An identity provider's token endpoint on loopback. */
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import { createServer as createTlsServer, type ServerOptions } from 'node:https'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'

/** `respond` returns the status and the body, or null to stay silent. */
export async function tokenEndpoint(respond: () => readonly [number, unknown] | null, tls?: ServerOptions) {
  const requests: { readonly authorization: string | undefined; readonly body: string }[] = []
  const serve: RequestListener = async (request, response) => {
    const { authorization, 'content-type': type, 'content-length': length } = request.headers
    requests.push({ authorization, body: await text(request) })
    const isForm = request.method === 'POST' && type === 'application/x-www-form-urlencoded' && length !== undefined
    const outcome = isForm ? respond() : ([400, { error: 'invalid_request' }] as const)
    if (outcome !== null) response.writeHead(outcome[0], { location: '/moved' }).end(JSON.stringify(outcome[1]))
  }
  const server = tls === undefined ? createServer(serve) : createTlsServer(tls, serve)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `${tls === undefined ? 'http' : 'https'}://127.0.0.1:${(server.address() as AddressInfo).port}/token`,
    requests,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}
