/** Today's code offers all that the previous release did, as its `surface.json` lists it, or the manual has an upgrade step. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { brokerConfigs, checkTopicConfigs } from '../src/config/configs.ts'
import { groupConfigProblem } from '../src/config/group-configs.ts'
import { readSettings } from '../src/server/settings/settings.ts'
import { folderOf, previousRelease } from './released/releases.ts'
import { type CommandSurface, type Surface, surfaceOf } from './released/surface.ts'
import { root } from './support/source.ts'

const removedConfigs = ['tidelog.fetch.sendfile']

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

describe(`compared with release ${previousRelease}, this version`, () => {
  const released = JSON.parse(readFileSync(join(folderOf(previousRelease), 'surface.json'), 'utf8')) as Surface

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
      if (removedConfigs.includes(name)) continue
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
    for (const [name, value] of Object.entries(released.groupConfigs)) {
      assert.equal(groupConfigProblem(brokerConfigs(), name, value), null)
    }
  })

  it('has an upgrade step for each setting that is gone', () => {
    const steps = readFileSync(join(root, 'docs', 'upgrading.md'), 'utf8')
    for (const name of removedConfigs) assert.ok(steps.includes(`\`${name}\``), name)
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
