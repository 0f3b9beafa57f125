/** The first pages are true: the sessions of the README and of docs/getting-started.md run as written, and docs/running.md names every option. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { connect } from '../../src/queue.ts'
import { optionList } from '../../src/server/settings/settings.ts'
import { commandsOf, type Typed } from '../operations/page.ts'
import { root } from '../support/source.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

const gettingStarted = readFileSync(join(root, 'docs/getting-started.md'), 'utf8')
const running = readFileSync(join(root, 'docs/running.md'), 'utf8')

/** Types a command at this broker, and checks what it prints. */
function type(tidelog: Tidelog, { command, output }: Typed): void {
  const words = command
    .replace(/(?:bin\/)?tidelog /, 'bin/tidelog ')
    .replaceAll('localhost:8080', `localhost:${tidelog.httpPort}`)
  const env = { ...process.env, TIDELOG_BROKERS: tidelog.address }
  const shell = { cwd: root, env, encoding: 'utf8', timeout: 120_000 } as const
  const { stdout, status } = spawnSync('sh', ['-c', `{ ${words}; } 2>&1`], shell)
  assert.deepEqual({ stdout, status }, { stdout: output, status: 0 }, command)
}

/** The broker's ready line, with the default ports and directory. */
function usualReadyLine(tidelog: Tidelog, dataDir: string): string {
  const defaults = [
    [tidelog.port, 9092],
    [tidelog.textPort, 9091],
    [tidelog.httpPort, 8080],
  ]
  const usual = (line: string, [port, usually]: number[]) => line.replace(`:${port} `, `:${usually} `)
  return defaults.reduce(usual, tidelog.stdout).replace(dataDir, './data')
}

/** What a group has read stays read. */
function afterRestart(step: Typed): Typed {
  return step.command.includes(' --group ') ? { ...step, output: '' } : step
}

describe('the README', () => {
  it('its commands print the output shown', async () => {
    await using dir = await tempDir()
    await using tidelog = await Tidelog.start({ dataDir: dir.path, textPort: 0, httpPort: 0 })
    const [start, ...rest] = commandsOf('README.md')
    assert.equal(start?.output, usualReadyLine(tidelog, dir.path))
    const session = rest.filter(({ command }) => command !== 'npm test')
    assert.equal(session.length, 2)
    for (const step of session) type(tidelog, step)
  })
})

describe('docs/getting-started.md', () => {
  it('its example commands print the output shown, before and after a kill', async () => {
    await using dir = await tempDir()
    const options = { dataDir: dir.path, httpPort: 0 }
    let tidelog = await Tidelog.start(options)
    try {
      const session = commandsOf('docs/getting-started.md').filter(({ heading }) => heading === 'Produce and consume')
      assert.equal(session.length, 6)
      for (const step of session) type(tidelog, step)
      await tidelog.kill()
      tidelog = await Tidelog.start(options)
      for (const step of session.filter(({ command }) => !command.includes(' produce ')))
        type(tidelog, afterRestart(step))
    } finally {
      await tidelog.kill()
    }
  })
})

describe('the queue example of docs/getting-started.md', () => {
  it('runs in another process against the HTTP port, and at the Kafka port its error names the wrong port', async () => {
    await using dir = await tempDir()
    await using tidelog = await Tidelog.start({ dataDir: dir.path, httpPort: 0 })
    const [, call = '', program = ''] = /with `(connect\(.*?\))`.*?```ts\n.*?\n(.*?)```/s.exec(gettingStarted) ?? []
    const source = `import { connect } from '${pathToFileURL(join(root, 'src/queue.ts'))}'
      ${program.replace('startBroker()', call.replace('8080', String(tidelog.httpPort)))}`
    const args = ['--input-type=module', '--eval', source]
    const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 120_000 })
    assert.equal(stdout, 'sent Welcome!\n', stderr)

    await using mistaken = connect(tidelog.address)
    await assert.rejects(mistaken.queue('mail', { timeoutMs: 2000 }), /check that this is the HTTP port/)
    await tidelog.logs(/it uses HTTP, and this is not the HTTP port/)
  })
})

describe('docs/running.md', () => {
  it('shows the ready line that a broker really prints', async () => {
    await using dir = await tempDir()
    await using tidelog = await Tidelog.start({ dataDir: dir.path, textPort: 0, httpPort: 0 })
    const shown = usualReadyLine(tidelog, dir.path)
    assert.ok(running.includes(shown), shown)
  })

  it('names every option with its default, and none that does not exist', () => {
    const flags = optionList.filter(option => !('isSecret' in option))
    const known = new Map(flags.map(option => [option.name as string, option.default]))
    const named = new Set([...running.matchAll(/`--([a-z-]+)/g)].map(match => match[1] as string))
    assert.deepEqual(
      [...named].filter(name => !known.has(name)),
      [],
    )
    assert.deepEqual(
      [...known.keys()].filter(name => !named.has(name)),
      [],
    )
    for (const [name, value] of known) {
      const row = running.split('\n').find(line => line.startsWith('| `--') && line.includes(`--${name}`)) ?? ''
      if (value !== null && value !== 'false') assert.ok(row.includes(`\`${value}\``), `--${name}: ${value}`)
    }
  })
})
