/** The schemas that release 0.4.0 registered keep their ids, although today's code compares and hashes them differently. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { folderOf } from './released/releases.ts'
import { unpack } from './support/archive.ts'
import { readersOf, userAgents } from './support/message-indexes.ts'
import { registryAt } from './support/registry.ts'
import { tempDir } from './support/temp-dir.ts'
import { Tidelog } from './support/tidelog.ts'

interface Registered {
  readonly client: keyof typeof userAgents
  readonly subject: string
  readonly schema: { readonly schema: string }
  readonly issued: { readonly id: number; readonly text: string; readonly descriptor: string }
}

it('schemas registered under release 0.4.0 keep their ids', async () => {
  const path = join(folderOf('198ae79'), 'schemas')
  const { registered } = JSON.parse(readFileSync(`${path}.json`, 'utf8')) as { registered: Registered[] }
  await using dir = await tempDir()
  unpack(`${path}.tar.gz`, dir.path)
  await using broker = await Tidelog.start({ dataDir: join(dir.path, 'data'), httpPort: 0 })
  const as = (client: Registered['client']) =>
    registryAt(`http://127.0.0.1:${broker.httpPort}`, { 'user-agent': userAgents[client] })
  const python = as('python')
  const java = as('java')

  for (const [index, { client, subject, schema, issued }] of registered.slice(0, -1).entries()) {
    for (const name of [subject, `other-${index}`]) {
      const id = await as(client).add(name, schema)
      const form = async (format: string) => (await python.ok(`GET /schemas/ids/${id}?format=${format}`)).schema
      assert.deepEqual({ id, text: await form(''), descriptor: await form('serialized') }, issued)
    }
  }

  // The last one is Java's, with a map field before a nested message. Its id stays, and Java gets one that it reads correctly.
  const { subject, schema, issued } = registered.at(-1) as Registered
  assert.equal((await java.ok(`POST /subjects/${subject}/versions?normalize=true`, schema)).id, issued.id)
  await python.add(subject, { ...schema, schema: `${schema.schema} message Newer {}` })
  assert.equal((await readersOf(python, await java.add(subject, schema))).java[1], 'Charged')
  assert.equal((await python.ok(`GET /schemas/ids/${issued.id}`)).schema, issued.text)
})
