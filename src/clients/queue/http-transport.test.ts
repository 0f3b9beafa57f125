import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { HttpClient } from './http-client.ts'
import { HttpTransport } from './http-transport.ts'
import type { JsonRequest } from './json-request.ts'

it('the queue client repeats an acknowledgement without `mayWait` if a broker of release 0.4.0 refuses that field', async () => {
  const asked: boolean[] = []
  const refusal = { code: 'BAD_REQUEST', message: "the body has no field 'mayWait'; it has topic, acknowledgements" }
  const send = async ({ body }: JsonRequest) => {
    asked.push('mayWait' in JSON.parse(body))
    return asked.at(-1) ? { status: 400, body: refusal } : { status: 200, body: { results: [{ code: 'OK' }] } }
  }
  const transport = new HttpTransport({ send, hasSpareFrames: true } as unknown as HttpClient, 1_000, assert.ifError)
  assert.equal(transport.canShareSyncs(), true)
  const results = await transport.acknowledge({ topic: 't', group: 't' }, [{ receipt: 'r', type: 'accept' }], 100, true)
  assert.deepEqual([results, asked, transport.canShareSyncs()], [[0], [true, false], false])
})
