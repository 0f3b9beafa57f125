/** The npm packages that have a client and no broker. Each is a selection of the files of a built checkout. */
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

const nest = '^11.2.0 || ^12.0.0'
export const nestjsPeers = {
  '@nestjs/common': nest,
  '@nestjs/core': nest,
  '@nestjs/microservices': nest,
  rxjs: '^7.1.0',
}

interface Export {
  readonly types: { readonly require: string; readonly default: string }
  readonly 'module-sync': string
  readonly require: string
  readonly default: string
}

const descriptions = {
  kafka: 'A TypeScript client for any Kafka, without native code',
  queue: "The client for tidelog's job queues, without the broker",
  nestjs: "A NestJS transport for any Kafka, and a module for tidelog's job queues",
}

/** Fills the folder `stage` with the package `tidelog-CLIENT`. */
export function stageClient(root: string, client: keyof typeof descriptions, stage: string): void {
  const { version, license, type, engines, exports, dependencies } = JSON.parse(
    readFileSync(join(root, 'package.json'), 'utf8'),
  )
  const { entries, readme, fields } = client === 'nestjs' ? nestjsPackage() : alone(client, exports[`./${client}`])
  const common = ['LICENSE', 'dist/rolldown-LICENSE', 'dist/types/package.json']
  for (const file of [...common, ...filesOf(root, Object.values(entries))]) cpSync(join(root, file), join(stage, file))
  cpSync(join(root, readme), join(stage, 'README.md'))
  const manifest = {
    name: `tidelog-${client}`,
    description: descriptions[client],
    version,
    license,
    type,
    engines,
    exports: { ...entries, './package.json': './package.json' },
    dependencies: { '@types/node': dependencies['@types/node'] },
    ...fields,
  }
  writeFileSync(join(stage, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)
}

/** It has the very files that the main package's export of that name loads. */
function alone(client: string, entry: Export) {
  const fields = { main: entry.require, types: entry.types.require }
  return { entries: { '.': entry }, readme: `src/clients/${client}/README.md`, fields }
}

/** It has two entry points, so that an application with only jobs needs no `@nestjs/microservices`. */
function nestjsPackage() {
  const entryOf = (name: string): Export => ({
    types: { require: `./dist/types/nestjs/${name}.d.ts`, default: `./dist/nestjs/${name}.d.ts` },
    'module-sync': `./dist/nestjs/${name}.js`,
    require: `./dist/nestjs/${name}.cjs`,
    default: `./dist/nestjs/${name}.js`,
  })
  const kafka = entryOf('kafka')
  const queue = entryOf('queue')
  const fields = {
    typesVersions: { '*': { kafka: [kafka.types.require], queue: [queue.types.require] } },
    peerDependencies: nestjsPeers,
    peerDependenciesMeta: { '@nestjs/microservices': { optional: true } },
  }
  return { entries: { './kafka': kafka, './queue': queue }, readme: 'src/nestjs/README.md', fields }
}

/** The files of the entry points, and all that those import. */
function filesOf(root: string, entries: readonly Export[]): Set<string> {
  const paths = entries.flatMap(({ types, ...programs }) => [types.default, ...Object.values(programs)])
  const files = new Set(paths.map(path => join(path)))
  for (const file of files) {
    for (const [, name = ''] of readFileSync(join(root, file), 'utf8').matchAll(
      /\b(?:from|import|require) ?\(?["'`](\.[^"'`]+)["'`]/g,
    ))
      files.add(join(dirname(file), file.endsWith('.d.ts') ? name.replace(/\.[jt]s$/, '.d.ts') : name))
  }
  return files
}
