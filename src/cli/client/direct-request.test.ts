import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { it, type TestContext } from 'node:test'
import { exitCodes } from '../../base/errors.ts'
import { flattenRope } from '../../base/rope.ts'
import { countQueuesApi } from '../../services/queues/messages.ts'
import { apis } from '../../wire/api-keys.ts'
import { encodeResponse } from '../../wire/exchange.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { sendDirectQuery } from './direct-request.ts'

const versions = { errorCode: 0, apiKeys: [] }

/** Queries a broker that takes the error of each response from `errors`. With null it closes the connection. */
async function query(t: TestContext, errors: (KafkaErrorName | null)[]) {
  const server = createServer(socket =>
    socket.on('data', (request: Buffer) => {
      const correlationId = request.readInt32BE(8)
      if (request.readInt16BE(4) === apis.apiVersions.key)
        return void socket.write(flattenRope(encodeResponse(apis.apiVersions, 0, correlationId, versions)))
      const error = errors.shift()
      if (!error) return void socket.destroy()
      const groups = [{ groupId: 'mail', errorCode: kafkaErrors[error], message: error, partitions: [] }]
      socket.end(flattenRope(encodeResponse(countQueuesApi, countQueuesApi.versions[1], correlationId, { groups })))
    }),
  )
  t.after(() => server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const address = { host: '127.0.0.1', port: (server.address() as AddressInfo).port }
  const request = { doing: 'describe queue mail', api: countQueuesApi, body: { groupIds: ['mail'] } }
  return await sendDirectQuery([address], request, ({ groups }) => groups)
}

it('sends a query again while the coordinator is unavailable', async t => {
  const { groups } = await query(t, ['COORDINATOR_NOT_AVAILABLE', 'COORDINATOR_NOT_AVAILABLE', 'NONE'])
  assert.equal(groups[0]?.errorCode, 0)
})

it('does not send a query again after any other error', async t => {
  await assert.rejects(query(t, ['GROUP_AUTHORIZATION_FAILED', 'NONE']), { exitCode: exitCodes.denied })
})

it('does not wait for a broker that closes the connection, as one does that lacks the API', async t => {
  await assert.rejects(query(t, [null, 'NONE']), { exitCode: exitCodes.unreachable })
})
