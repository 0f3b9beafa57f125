/** The programs that the schema registry is checked against. Each is installed or built on first use, in conformance/.cache. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { tempDir } from '../../test/support/temp-dir.ts'
import { language as go } from '../go/language.ts'
import type { Folders, Language } from '../harness/language.ts'
import { prepare, reasonAgainst } from '../harness/prepare.ts'
import { language as java } from '../java/language.ts'
import { javaStep } from '../java/maven.ts'
import { language as python } from '../python/language.ts'

const prepareMsMax = 10 * 60_000
const runMsMax = 2 * 60_000

const javascript: Language = {
  name: 'JavaScript',
  tools: ['npm'],
  agents: () => [],
  prepare: ({ cache }) => [
    { command: ['cp', 'package.json', 'client.cjs', cache], minutesMax: 1 },
    {
      command: ['npm', 'install', '--ignore-scripts', '--no-audit', '--no-fund'],
      cwd: cache,
      minutesMax: 5,
      makes: [join(cache, 'package-lock.json')],
    },
  ],
}

const languages = {
  javascript,
  python,
  go,
  java: { ...java, prepare: (folders: Folders) => [javaStep(folders, 'pom.xml', join(folders.cache, 'arguments'))] },
}

const preparations = new Map<string, Promise<string | null> | string>()

export async function prepared(name: keyof typeof languages): Promise<Folders> {
  const folders = {
    source: join(import.meta.dirname, name),
    cache: join(import.meta.dirname, '../.cache/schemas', name),
  }
  if (!preparations.has(name))
    preparations.set(name, reasonAgainst(languages[name]) ?? prepare(languages[name], folders, prepareMsMax))
  assert.ifError(await preparations.get(name))
  return folders
}

export async function outputOf([file, ...args]: readonly string[], input = ''): Promise<Buffer> {
  const running = promisify(execFile)(file!, args, { encoding: 'buffer', timeout: runMsMax, maxBuffer: 2 ** 26 })
  // A program that ends without reading reports why in its exit.
  running.child.stdin!.on('error', () => {}).end(input)
  return (await running).stdout
}

/** The FileDescriptorSet that buf compiles from `.proto` files by path. */
export async function bufBuild(files: Readonly<Record<string, string>>): Promise<Buffer> {
  await using dir = await tempDir()
  for (const [path, text] of Object.entries(files)) {
    await mkdir(dirname(join(dir.path, path)), { recursive: true })
    await writeFile(join(dir.path, path), text)
  }
  const buf = join((await prepared('javascript')).cache, 'node_modules/.bin/buf')
  return await outputOf([buf, 'build', dir.path, '--as-file-descriptor-set', '--exclude-source-info', '--output=-'])
}
