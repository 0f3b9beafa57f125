import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer as createHttpServer } from 'node:http'
import { type AddressInfo, createServer, type Server } from 'node:net'
import { it } from 'node:test'
import { flattenRope } from '../../base/rope.ts'
import { apis } from '../../wire/api-keys.ts'
import { encodeResponse } from '../../wire/exchange.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { findHttpEndpoint } from './http-address.ts'
import { requireSameBroker } from './http-api.ts'
import { pollUntil } from './poll-until.ts'

async function listening(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return (server.address() as AddressInfo).port
}

/** Nobody listens there any more. */
async function closedPort(): Promise<number> {
  const server = createServer()
  const port = await listening(server)
  await once(server.close(), 'close')
  return port
}

it('the CLI tries the default HTTP port if the Kafka port is silent, as it is while a broker starts', async () => {
  const brokers = `127.0.0.1:${await closedPort()}`
  const http = createServer()
  const port = await listening(http)
  try {
    assert.deepEqual(await findHttpEndpoint({ brokers }, port), {
      address: { host: '127.0.0.1', port },
      isCertain: false,
      isBrokerSilent: true,
    })
  } finally {
    http.close()
  }
  await assert.rejects(findHttpEndpoint({ brokers }, port), {
    exitCode: 3,
    message: /^no broker responds at 127\.0\.0\.1:\d+; give the address/,
  })
})

it('the CLI suggests --client-config when the broker closes the connection, as a broker with SASL does', async t => {
  const broker = createServer(socket => socket.on('data', () => socket.destroy()))
  t.after(() => broker.close())
  const brokers = `127.0.0.1:${await closedPort()},127.0.0.1:${await listening(broker)}`
  await assert.rejects(findHttpEndpoint({ brokers }, await closedPort()), {
    exitCode: 3,
    message: /; if it uses SASL or TLS, add --client-config FILE; if it runs but is not ready, tidelog health --http/,
  })
})

it('--wait keeps polling a silent broker, even if the default HTTP port belongs to another broker', async t => {
  const flags = { brokers: `127.0.0.1:${await closedPort()}` }
  const http = createHttpServer((_, response) => response.end('{"doors":{"kafka":"0.0.0.0:1"}}'))
  t.after(() => http.close())
  const port = await listening(http)
  const ask = async () => requireSameBroker(await findHttpEndpoint(flags, port), flags)
  await assert.rejects(ask(), { exitCode: 3, message: /belongs to another broker \(0\.0\.0\.0:1\)/ })
  let tries = 0
  await pollUntil(
    60_000,
    async () => (++tries < 3 ? ask() : undefined),
    () => true,
  )
  assert.equal(tries, 3)
})

it('the CLI names the missing ACL when an older broker refuses to tell it the HTTP port', async t => {
  const refused = { errorCode: kafkaErrors.CLUSTER_AUTHORIZATION_FAILED, errorMessage: null, configs: [] }
  const responses = [
    (id: number) => encodeResponse(apis.apiVersions, 0, id, { errorCode: 0, apiKeys: [] }),
    (id: number) =>
      encodeResponse(apis.metadata, 1, id, { brokers: [{ nodeId: 1, host: '127.0.0.1', port: 1 }], topics: [] }),
    (id: number) =>
      encodeResponse(apis.describeConfigs, 1, id, { results: [{ resourceType: 4, resourceName: '1', ...refused }] }),
  ]
  const broker = createServer(socket =>
    socket.on('data', (request: Buffer) => {
      const respond = responses.shift()
      if (respond === undefined) socket.destroy()
      else socket.write(flattenRope(respond(request.readInt32BE(8))))
    }),
  )
  const other = createServer()
  t.after(() => [broker.close(), other.close()])
  await assert.rejects(findHttpEndpoint({ brokers: `127.0.0.1:${await listening(broker)}` }, await listening(other)), {
    exitCode: 4,
    message: /DESCRIBE_CONFIGS on the cluster; or give its HTTP port with --http/,
  })
})
