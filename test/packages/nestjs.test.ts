/** The package `tidelog-nestjs`, installed beside each supported NestJS. Its tests are in conformance/nestjs/. */
import assert from 'node:assert/strict'
import { cpSync, globSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { stageClient } from '../../scripts/client-packages.ts'
import { mustRun } from '../support/commands.ts'
import { missing, noOldest, oldestNode, packIn } from '../support/packed-package.ts'
import { root } from '../support/source.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'

const setups = [
  {
    name: 'NestJS 11 in CommonJS',
    type: 'commonjs',
    // As under Jest, the package's CommonJS files are loaded.
    flags: ['--no-experimental-require-module'],
    nest: ['common@11.2.14', 'core@11.2.14', 'microservices@11.2.12', 'testing@11.2.14', 'terminus@11.1.1'],
  },
  {
    name: 'NestJS 12 in ES modules',
    type: 'module',
    flags: [],
    nest: ['common@12.9.0', 'core@12.9.0', 'microservices@12.9.0', 'testing@12.9.0', 'terminus@12.2.1'],
  },
]
const others = ['kafkajs@2.2.4', 'reflect-metadata@0.2.2', 'rxjs@7.8.2', 'typescript@5.9.3']
const timeoutMs = 900_000

describe('the package tidelog-nestjs', () => {
  let dir: TempDir
  let broker: string
  let tarball: string

  before(async () => {
    dir = await tempDir()
    broker = await packIn(dir.path)
    const stage = join(dir.path, 'stage')
    stageClient(join(dir.path, 'checkout'), 'nestjs', stage)
    await mustRun({ cwd: stage }, 'npm', 'pack', '--loglevel=error')
    tarball = join(stage, globSync('*.tgz', { cwd: stage })[0]!)
  })
  after(() => dir[Symbol.asyncDispose]())

  function project(name: string, type: string): string {
    const cwd = join(dir.path, name)
    mkdirSync(cwd)
    writeFileSync(join(cwd, 'package.json'), JSON.stringify({ private: true, type }))
    return cwd
  }

  for (const { name, type, flags, nest } of setups) {
    it(`passes its tests with ${name}`, async t => {
      const cwd = project(type, type)
      const why = await missing(cwd, broker, tarball, ...others, ...nest.map(name => `@nestjs/${name}`))
      if (why !== null) return t.skip(why)
      cpSync(join(root, 'conformance/nestjs'), cwd, { recursive: true })
      await mustRun({ cwd }, process.execPath, 'node_modules/typescript/bin/tsc')
      for (const file of ['out/jobs.spec.js', 'out/transport.spec.js']) {
        // Without this, the tests would report to this process's runner.
        const env = { NODE_TEST_CONTEXT: '' }
        const output = await mustRun({ cwd, env, timeoutMs }, process.execPath, ...flags, '--test-reporter=tap', file)
        assert.match(output, /^# pass [1-9]\d+\n# fail 0\n# cancelled 0$/m)
      }
    })
  }

  it('runs the example under the current and the oldest supported Node', { skip: noOldest }, async t => {
    const cwd = join(dir.path, 'example')
    cpSync(join(root, 'examples/nestjs'), cwd, { recursive: true })
    // As the examples' README says.
    const { dependencies, devDependencies } = JSON.parse(readFileSync(join(cwd, 'package.json'), 'utf8'))
    cpSync(tarball, join(cwd, dependencies['tidelog-nestjs'].replace('file:', '')))
    cpSync(broker, join(cwd, devDependencies.tidelog.replace('file:', '')))
    const home = project('oldest', 'commonjs')
    const why = (await missing(cwd)) ?? (await missing(home, `oldest@${oldestNode}`))
    if (why !== null) return t.skip(why)
    const oldest = join(home, 'node_modules/oldest/bin/node')
    // No test imports main.ts.
    await mustRun({ cwd }, process.execPath, 'node_modules/typescript/bin/tsc', '--noEmit', '--strict')
    const jest = (node: string) =>
      mustRun({ cwd, timeoutMs }, node, 'node_modules/jest/bin/jest.js', '--testTimeout=60000')
    assert.match(await jest(process.execPath), /5 passed/)
    // As older projects have it: TypeScript's old resolution, which reads no `exports`, and ts-jest checks the types.
    const compilerOptions = {
      module: 'commonjs',
      target: 'ES2021',
      skipLibCheck: true,
      experimentalDecorators: true,
      emitDecoratorMetadata: true,
    }
    writeFileSync(join(cwd, 'tsconfig.json'), JSON.stringify({ compilerOptions }))
    assert.match(await jest(oldest), /5 passed/)
  })

  it('has a module for jobs that needs neither the broker nor @nestjs/microservices', async t => {
    const cwd = project('jobs', 'commonjs')
    const why = await missing(cwd, tarball, '@nestjs/common@12.9.0', '@nestjs/core@12.9.0')
    if (why !== null) return t.skip(why)
    assert.deepEqual(readdirSync(join(cwd, 'node_modules/@nestjs')), ['common', 'core'])
    assert.ok(!readdirSync(join(cwd, 'node_modules')).includes('tidelog'))
    const program = 'typeof require("tidelog-nestjs/queue").QueueModule.forRoot'
    assert.equal(await mustRun({ cwd }, process.execPath, '-p', program), 'function\n')
  })
})
