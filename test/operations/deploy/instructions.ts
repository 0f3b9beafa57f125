/** Types the commands at the top of a manifest. `kubectl` only prints its arguments, and these say what it would have made. */
import assert from 'node:assert/strict'
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { mustRun } from '../../support/commands.ts'
import { manifestFile } from '../../support/manifest.ts'
import { program } from '../../support/tidelog.ts'
import { commandsOf, type Typed } from '../page.ts'
import type { Network } from './network.ts'

type Files = Readonly<Record<string, string>>

/** `files`: those that the commands take for granted. */
export async function followInstructions(network: Network, file = manifestFile, files: Files = {}) {
  const { namespace, secrets } = await createSecrets(network, commandsOf(file), files)
  const read = (key: string) => readFileSync(join(secrets.get('tidelog') ?? '', key), 'utf8')
  return { namespace, secrets, ca: read('authority.pem'), firstUser: read('first-user') }
}

export async function createSecrets(network: Network, commands: readonly Typed[], files: Files = {}) {
  const cwd = network.folder('operator')
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text)
  const env = { PATH: `${dirname(program)}${delimiter}${process.env['PATH']}` }
  const secrets = new Map<string, string>()
  const namespaces = new Set<string>()
  for (const { command } of commands) {
    const printed = await mustRun({ cwd, env }, 'sh', '-c', `kubectl() { printf '%s ' "$@"; }; ${command}`)
    const secret = /create secret generic (\S+)/.exec(printed)?.[1]
    if (secret !== undefined || /\bapply /.test(printed)) namespaces.add(/-n (\S+)/.exec(printed)?.[1] ?? 'default')
    if (secret === undefined) continue
    const folder = network.folder('secret')
    secrets.set(secret, folder)
    for (const [, source, key = '', value = ''] of printed.matchAll(/--from-(literal|file)=([^=]+)=(\S+)/g)) {
      if (source === 'file') copyFileSync(join(cwd, value), join(folder, key))
      else writeFileSync(join(folder, key), value)
    }
  }
  const [namespace = '', ...others] = namespaces
  assert.deepEqual(others, [], 'the secret and the pods are in one namespace')
  return { namespace, secrets }
}
