import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { HttpClient } from './http-client.ts'
import { HttpTransport } from './http-transport.ts'
import type { JsonRequest } from './json-request.ts'
import { queueOpener } from './queue.ts'

it('the queue client does not open a queue at a broker that is too old for it, and says why', async () => {
  const refusal = { code: 'BAD_REQUEST', message: "the body has no field 'keyConcurrency'; it has topic, partitions" }
  const send = async ({ body }: JsonRequest) =>
    'keyConcurrency' in JSON.parse(body) ? { status: 400, body: refusal } : { status: 200, body: {} }
  const open = queueOpener({
    transport: () => new HttpTransport({ send } as unknown as HttpClient, 1_000, assert.ifError),
  })
  await assert.rejects(open('mail'), { code: 'REFUSED', message: /earlier release.*upgrade it/ })
})
