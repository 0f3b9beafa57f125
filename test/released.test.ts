/**
 * What people have built on a release keeps working: the records in `test/released/` say what each offered, and today's code
 * must offer all of it.
 */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { brokerConfigs, checkTopicConfigs } from '../src/config/configs.ts'
import { groupConfigProblem } from '../src/config/group-configs.ts'
import * as today from '../src/index.ts'
import * as queue from '../src/queue.ts'
import { readSettings } from '../src/server/settings/settings.ts'
import * as testing from '../src/testing.ts'
import { program as sixthProgram } from './released/1db316c/program.ts'
import type * as sixth from './released/1db316c/types.ts'
import { program as fourthProgram } from './released/198ae79/program.ts'
import type * as fourth from './released/198ae79/types.ts'
import { program as eighthProgram } from './released/715c0d3/program.ts'
import type * as eighth from './released/715c0d3/types.ts'
import { program as thirdProgram } from './released/001570d/program.ts'
import type * as third from './released/001570d/types.ts'
import { program as fifthProgram } from './released/bfb291b/program.ts'
import type * as fifth from './released/bfb291b/types.ts'
import { program as secondProgram } from './released/c701309/program.ts'
import type * as second from './released/c701309/types.ts'
import { program } from './released/cc061a2/program.ts'
import type { Module } from './released/cc061a2/types.ts'
import { program as seventhProgram } from './released/f258459/program.ts'
import type * as seventh from './released/f258459/types.ts'
import { folderOf, releases } from './released/releases.ts'
import { type CommandSurface, type Surface, surfaceOf } from './released/surface.ts'
import { root } from './support/source.ts'
import { tempDir } from './support/temp-dir.ts'

/** Fails with every name that was there and is not, or is something else now. */
function assertKept<T>(
  what: string,
  released: Readonly<Record<string, T>>,
  now: Readonly<Record<string, T>>,
  isKept: (then: T, now: T) => boolean,
): void {
  const lost = Object.entries(released).filter(([name, then]) => !(name in now) || !isKept(then, now[name] as T))
  const told = lost.map(([name, then]) => `  ${name}: was ${JSON.stringify(then)}, is ${JSON.stringify(now[name])}`)
  assert.equal(told.join('\n'), '', `${what} that people use`)
}

const has = <T>(then: readonly T[], now: readonly T[]) => then.every(each => now.includes(each))

function takesTheSame(then: CommandSurface, now: CommandSurface): boolean {
  const [min, max] = then.words
  const [minNow, maxNow] = now.words
  return minNow <= min && (maxNow === null || (max !== null && maxNow >= max)) && has(then.options, now.options)
}

/** As the manual says it: `log.retention.ms` is TIDELOG_LOG_RETENTION_MS, `tidelog.flush` is TIDELOG_FLUSH. */
const variableOf = (name: string) =>
  `TIDELOG_${name
    .replace(/^tidelog\./, '')
    .toUpperCase()
    .replaceAll(/[.-]/g, '_')}`

let now: Surface

before(async () => {
  now = await surfaceOf(root)
})

for (const release of releases) {
  describe(`compared with release ${release}, this version`, () => {
    const released = JSON.parse(readFileSync(join(folderOf(release), 'surface.json'), 'utf8')) as Surface

    it('keeps every export, exit code, format token and template field', () => {
      for (const list of ['exports', 'formatTokens', 'templateFields'] as const) {
        assert.ok(has(released[list], now[list]), `${list}: ${now[list]}`)
      }
      assertKept('exit codes', released.exitCodes, now.exitCodes, Object.is)
    })

    it('keeps every command with its flags', () => {
      assertKept('commands', released.commands, now.commands, takesTheSame)
      assertKept('flags of start', released.flags, now.flags, (then, now) => (then === null) === (now === null))
    })

    it('accepts every setting from a flag, the environment and a file', () => {
      for (const [name, value] of Object.entries(released.brokerConfigs)) {
        const none = { flags: new Map<string, string[]>(), environment: {}, readFile: () => Buffer.alloc(0) }
        readSettings({ ...none, flags: new Map([['set', [`${name}=${value}`]]]) })
        readSettings({ ...none, environment: { [variableOf(name)]: value } })
        readSettings({
          ...none,
          flags: new Map([['config', ['file']]]),
          readFile: () => Buffer.from(`${name}=${value}\n`),
        })
      }
      for (const config of Object.entries(released.topicConfigs)) {
        assert.equal(checkTopicConfigs([config]).error, null)
      }
      for (const [name, value] of Object.entries(released.groupConfigs ?? {})) {
        assert.equal(groupConfigProblem(brokerConfigs(), name, value), null)
      }
    })

    it('keeps every HTTP route with the fields of its response', () => {
      const isSame = (then: string, now: string) => then === now || then === 'null' || now === 'null'
      for (const [path, fields] of Object.entries(released.routes)) {
        assertKept(`fields of ${path}`, fields, now.routes[path] ?? {}, isSame)
      }
    })

    it('keeps every metric with its labels', () => {
      assertKept('metrics', released.metrics, now.metrics, has)
    })

    it('keeps every command of the text protocol', () => {
      const lost = released.textCommands.filter(usage => !now.textCommands.some(each => each.startsWith(usage)))
      assert.deepEqual(lost, [])
    })

    it('supports every version of every API', () => {
      assertKept('APIs', released.apis, now.apis, (then, now) => now[0] <= then[0] && now[1] >= then[1])
    })
  })
}

it('a program written for release cc061a2 compiles and runs', async () => {
  // The assignment is the test that the type checker runs.
  const module: Module = today
  assert.equal(typeof module.startBroker, 'function')
  await using dir = await tempDir()
  await program(dir.path)
})

it('a program written for release c701309 compiles and runs', async () => {
  const modules: [second.Module, second.TestingModule] = [today, testing]
  assert.equal(typeof modules[1].startCluster, 'function')
  await secondProgram()
})

it('a program written for release 001570d compiles and runs', async () => {
  const modules: [third.Module, third.TestingModule, third.QueueModule] = [today, testing, queue]
  assert.equal(typeof modules[2].connect, 'function')
  await using dir = await tempDir()
  await thirdProgram(dir.path)
})

it('a program written for release 198ae79 compiles and runs', async () => {
  const modules: [fourth.Module, fourth.TestingModule, fourth.QueueModule] = [today, testing, queue]
  assert.equal(typeof modules[2].connect, 'function')
  await fourthProgram()
})

it('a program written for release bfb291b compiles and runs', async () => {
  const modules: [fifth.Module, fifth.TestingModule, fifth.QueueModule] = [today, testing, queue]
  assert.equal(typeof modules[2].connect, 'function')
  await fifthProgram()
})

it('a program written for release 1db316c compiles and runs', async () => {
  const modules: [sixth.Module, sixth.TestingModule, sixth.QueueModule] = [today, testing, queue]
  assert.equal(typeof modules[2].connect, 'function')
  await sixthProgram()
})

it('a program written for release f258459 compiles and runs', async () => {
  const modules: [seventh.Module, seventh.TestingModule, seventh.QueueModule] = [today, testing, queue]
  assert.equal(typeof modules[2].connect, 'function')
  await seventhProgram()
})

it('a program written for release 715c0d3 compiles and runs', async () => {
  const modules: [eighth.Module, eighth.TestingModule, eighth.QueueModule] = [today, testing, queue]
  assert.equal(typeof modules[1].underFaults, 'function')
  await eighthProgram()
})
