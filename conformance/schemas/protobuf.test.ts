/** tidelog's conversions between `.proto` text and descriptors, compared with buf's compiler. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { it } from 'node:test'
import protobufjs from 'protobufjs'
import { decodeFile } from '../../src/formats/schemas/protobuf/descriptor.ts'
import { protobuf } from '../../src/formats/schemas/protobuf/format.ts'
import { protoSamples } from '../../src/formats/schemas/protobuf/testing/samples.ts'
import { bufBuild, outputOf, prepared } from './tools.ts'

type Files = Readonly<Record<string, string>>

const parse = (text: string, imports: Files = {}) =>
  protobuf.parse({ type: 'PROTOBUF', text, imports: Object.entries(imports).map(([name, text]) => ({ name, text })) })

/** Each file's descriptor in base64. */
async function compiled(files: Files): Promise<Files> {
  const reader = protobufjs.Reader.create(await bufBuild(files))
  const descriptors: string[] = []
  while (reader.pos < reader.len) descriptors.push(Buffer.from(reader.skip().bytes()).toString('base64'))
  return Object.fromEntries(descriptors.map(each => [decodeFile(each).name, each]))
}

/** Equal options have several encodings, so the canonical form compares them. The others say how a text was written. */
const ignored = ['options', 'written', 'isImplied']
const withoutOptions = (value: unknown): unknown =>
  JSON.parse(JSON.stringify(value, (key, each) => (ignored.includes(key) ? undefined : each)))

const googleFiles = ['api/http', 'api/annotations', 'protobuf/type', 'protobuf/api', 'protobuf/compiler/plugin']
  .map(name => `google/${name}.proto`)
  .map(path => [path, readFileSync(new URL(import.meta.resolve(`protobufjs/${path}`)), 'utf8')] as const)

for (const [title, files] of [
  ['every construct', protoSamples],
  ["Google's files", Object.fromEntries(googleFiles)],
] as const) {
  it(`tidelog converts between .proto text and descriptors as the buf compiler does: ${title}`, async () => {
    const theirs = await compiled(files)
    const paths = Object.keys(files)
    const again = await compiled(
      Object.fromEntries(paths.map(path => [path, protobuf.text(parse(theirs[path]!, theirs))])),
    )
    for (const path of paths) {
      const ours = parse(files[path]!, files)
      for (const descriptor of [theirs[path]!, again[path]!]) {
        assert.deepEqual(
          withoutOptions({ ...decodeFile(protobuf.serialized!(ours)), name: path }),
          withoutOptions(decodeFile(descriptor)),
        )
        assert.equal(protobuf.canonical(ours), protobuf.canonical(parse(descriptor, theirs)))
      }
    }
  })
}

it('the built-in Protobuf imports define the same messages and enums as the original .proto files', async () => {
  const { source, cache } = await prepared('python')
  const listed = String(await outputOf([`${cache}/venv/bin/python`, `${source}/built_in.py`]))
    .trim()
    .split('\n')
  const wellKnown = ['any', 'duration', 'empty', 'field_mask', 'source_context', 'struct', 'timestamp', 'wrappers']
  const { 'all.proto': _, ...real } = await compiled({
    'all.proto': wellKnown.map(name => `import "google/protobuf/${name}.proto";`).join(''),
  })
  Object.assign(real, Object.fromEntries(listed.map(line => line.split(' '))))
  assert.ok('google/type/money.proto' in real && 'confluent/meta.proto' in real)
  for (const path of Object.keys(real)) {
    const [ours, theirs] = [{}, real].map(imports => {
      const { messages, enums, extensions } = parse(`import "${path}";`, imports).symbols
      return withoutOptions(
        Object.fromEntries([...[...messages].map(([name, each]) => [name, each.message]), ...enums, ...extensions]),
      )
    })
    assert.deepEqual(ours, theirs)
  }
})
