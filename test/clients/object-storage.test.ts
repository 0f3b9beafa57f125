/** The session of docs/object-storage.md, from nothing to a restored disk, as it stands there: with the folder that it names, and with an S3 server. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { S3Server, s3Environment, skipWithoutS3 } from '../support/s3-server.ts'
import { root } from '../support/source.ts'
import { tempDir } from '../support/temp-dir.ts'
import { program, steadyPort } from '../support/tidelog.ts'

const page = readFileSync(join(root, 'docs/object-storage.md'), 'utf8')
const session = [...page.matchAll(/```console\n([\s\S]*?)```/g)].map(([, text = '']) => text).join('')
const steps = session
  .split(/^\$ /m)
  .slice(1)
  .map(step => {
    const lines = step.split('\n')
    const end = lines.findIndex((line, index) => index > 0 && !line.startsWith('> '))
    const command = lines.slice(0, end).map(line => line.replace(/^> /, ''))
    return { command: command.join('\n'), output: lines.slice(end).join('\n') }
  })

/** Runs them in one shell, as one types them, and gives what each printed. */
async function outputs(commands: readonly string[], cwd: string, env: Record<string, string>): Promise<string[]> {
  const mark = '-- next --\n'
  const script = [
    "trap 'kill -9 $(jobs -p) 2>/dev/null' EXIT",
    ...commands.map(command => `${command}\nprintf '%s' '${mark}'`),
  ]
  const shell = spawn('bash', ['-c', script.join('\n')], {
    cwd,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
    timeout: 200_000,
  })
  let printed = ''
  for (const stream of [shell.stdout, shell.stderr]) stream.setEncoding('utf8').on('data', text => (printed += text))
  await new Promise(resolve => shell.on('close', resolve))
  return printed.split(mark).slice(0, -1)
}

async function run(store: string, folder: string, credentials: Record<string, string> = {}): Promise<void> {
  const port = await steadyPort()
  const httpPort = await steadyPort()
  const commands = steps.map(({ command }) =>
    command
      .replaceAll('bin/tidelog', program)
      .replaceAll('localhost:8080', `localhost:${httpPort}`)
      .replaceAll('./store', `'${store}'`),
  )
  const found = await outputs(commands, folder, {
    ...credentials,
    TIDELOG_BROKERS: `localhost:${port}`,
    TIDELOG_PORT: String(port),
    TIDELOG_HTTP_PORT: String(httpPort),
    TIDELOG_TEXT_PORT: 'off',
    // A restore waits for three of these, to see whether the cluster still lives.
    TIDELOG_STORE_METADATA_MS: '300',
  })
  const log = await readFile(join(folder, 'log'), 'utf8')
  assert.deepEqual(
    steps.map(({ command }, index) => ({ command, output: found[index] })),
    steps,
    log,
  )
  for (const secret of Object.values(credentials)) assert.ok(!log.includes(secret), 'keys are in no log')
}

describe('docs/object-storage.md', { timeout: 200_000 }, () => {
  it('has an example shell session of at least ten commands', () => assert.ok(steps.length >= 10))

  it('its example restores a lost disk from a directory', async () => {
    await using folder = await tempDir()
    await run('./store', folder.path)
  })

  it('its example restores a lost disk from an S3 server', { skip: skipWithoutS3 }, async () => {
    await using folder = await tempDir()
    await using files = await tempDir()
    await using server = await S3Server.start(files.path)
    await run(server.storeUrl('session'), folder.path, s3Environment)
  })
})
