/** `node scripts/build-add-ons.ts DIR [x64|arm64]` compiles the native add-ons into the installed package in DIR, for a system that has no C compiler. */
import { readdirSync } from 'node:fs'
import { prebuild } from '../src/platform/native/add-on.ts'
import { compilerFor } from './compilers.ts'

const [folder, arch = process.arch] = process.argv.slice(2)
if (folder === undefined) throw new Error('usage: build-add-ons.ts DIR [x64|arm64]')
const compiler = compilerFor(arch).command

const sources = readdirSync(new URL('../src/platform/native', import.meta.url)).filter(file => file.endsWith('.c'))
for (const name of sources.map(file => file.slice(0, -'.c'.length))) {
  // The checksum uses instructions of x86-64.
  if (name !== 'crc32c' || arch === 'x64') await prebuild(name, folder, arch, compiler)
}
