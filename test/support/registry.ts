/** A client of the schema registry's REST API, and records as serializers write them. */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { guidText } from '../../src/io/schemas.ts'
import { ask } from './http.ts'

export function registryAt(url: string, headers: Readonly<Record<string, string>> = {}) {
  const send = async (request: string, body?: unknown) => {
    const [method = '', path = ''] = request.split(' ')
    const { status, text } = await ask(Number(new URL(url).port), path, {
      method,
      headers: { 'content-type': 'application/vnd.schemaregistry.v1+json', ...headers },
      ...(body !== undefined && { body: JSON.stringify(body) }),
    })
    return { status, json: JSON.parse(text) }
  }
  /** The result of a request that must succeed, as in `GET /subjects`. */
  const ok = async (request: string, body?: unknown) => {
    const { status, json } = await send(request, body)
    assert.equal(status, 200, `${request}: ${JSON.stringify(json)}`)
    return json
  }
  return {
    send,
    ok,
    add: async (subject: string, body: object): Promise<number> =>
      (await ok(`POST /subjects/${encodeURIComponent(subject)}/versions`, body)).id,
    /** Returns the message. */
    async refuses(code: number, request: string, body?: unknown): Promise<string> {
      const { status, json } = await send(request, body)
      assert.deepEqual(
        [status, json.error_code],
        [Number(String(code).slice(0, 3)), code],
        `${request}: ${json.message}`,
      )
      return json.message
    },
  }
}

/** An Avro record of longs. A field whose name ends with `?` has a default. */
export function avroOf(...names: string[]) {
  const fields = names.map(name => ({
    name: name.replace('?', ''),
    type: 'long',
    ...(name.endsWith('?') && { default: 0 }),
  }))
  return { schema: JSON.stringify({ type: 'record', name: 'Order', fields }) }
}

/** A schema without references as the registry serves it. */
export const served = <T extends { schema: string }>(given: T) => ({
  ...given,
  guid: guidText(hash('md5', given.schema)),
})

/** An Avro record that has an `Order` of this subject. */
export const referring = (subject: string, version = 1) => ({
  schema: JSON.stringify({ type: 'record', name: 'Batch', fields: [{ name: 'first', type: 'Order' }] }),
  references: [{ name: 'Order', subject, version }],
})

export const framed = (id: number, hex: string) => Buffer.from(`00${id.toString(16).padStart(8, '0')}${hex}`, 'hex')

/** 9223372036854775807 in Avro's encoding. */
export const longMax = 'feffffffffffffffff01'
