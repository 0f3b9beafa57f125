/** Other people's programs, run to their end: package managers above all. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { delimiter, dirname } from 'node:path'

export interface Outcome {
  readonly status: number | null
  /** What it said, on whichever stream. */
  readonly output: string
}

export interface Place {
  readonly cwd: string
  /** The Node that comes first on the path: for scripts, and for commands that are scripts. */
  readonly node?: string
  readonly env?: Readonly<Record<string, string>>
  readonly timeoutMs?: number
}

const commandMsMax = 300_000

/** What a test run under npm adds; the machine's own settings, such as where the registry is, stay. */
const ofThisRun =
  /^(?:npm_(?!config_(?:registry|cafile|cache|userconfig|globalconfig)$)|NODE_(?:OPTIONS|TEST_CONTEXT|COMPILE_CACHE)$|TIDELOG_|INIT_CWD$|FORCE_COLOR$)/i

function environment({ node = process.execPath, env }: Place): NodeJS.ProcessEnv {
  const kept = Object.entries(process.env).filter(([name]) => !ofThisRun.test(name))
  const { PATH = '' } = process.env
  const path = `${dirname(node)}${delimiter}${PATH}`
  return { ...Object.fromEntries(kept), PATH: path, NO_COLOR: '1', ...env }
}

export function run(place: Place, command: string, ...args: string[]): Promise<Outcome> {
  const child = spawn(command, args, {
    cwd: place.cwd,
    env: environment(place),
    timeout: place.timeoutMs ?? commandMsMax,
    shell: process.platform === 'win32',
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  const chunks: Buffer[] = []
  for (const stream of [child.stdout, child.stderr]) stream.on('data', chunk => chunks.push(chunk))
  return new Promise((resolve, reject) => {
    child.on('error', reject)
    child.on('close', status => resolve({ status, output: Buffer.concat(chunks).toString() }))
  })
}

export async function mustRun(place: Place, command: string, ...args: string[]): Promise<string> {
  const { status, output } = await run(place, command, ...args)
  assert.equal(status, 0, `${command} ${args.join(' ')}: ${output}`)
  return output
}

/** Why an installation that needs a registry is left out; null when it was done. */
export async function missingRegistry(place: Place, command: string, ...args: string[]): Promise<string | null> {
  const { status, output } = await run(place, command, ...args)
  if (status === 0) return null
  if (/EAI_AGAIN|ENOTFOUND|ECONNREFUSED|ENETUNREACH|ETIMEDOUT/.test(output)) return 'the registry cannot be reached'
  assert.equal(status, 0, output)
  return null
}
