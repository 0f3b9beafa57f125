/**
 * Reads keys from an AWS shared credentials file (`AWS_SHARED_CREDENTIALS_FILE`, profile `AWS_PROFILE`). The file is
 * re-read regularly, so an operator can rotate the keys without restarting the broker. Instead of keys, a profile may
 * name a program that prints them (`credential_process`).
 */
import { exec } from 'node:child_process'
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import {
  type CredentialSource,
  type Credentials,
  credentialsInJson,
  type Environment,
  fieldsOf,
  type LoadedCredentials,
  RefreshingCredentialSource,
  readSecretFile,
  readVariable,
  requireVariables,
} from './credentials.ts'

/** How long keys read from the file are cached. */
const checkMs = 1_000
const programMsMax = 30_000
const programBytesMax = 64 * 1024

/** Rejects with `CONFIG` if the first read of the file finds neither keys nor a program. */
export async function credentialsOfFile(environment: Environment, clock: Clock): Promise<CredentialSource> {
  const names = requireVariables(environment, ['AWS_SHARED_CREDENTIALS_FILE'], 'credentials=file')
  const path = names.AWS_SHARED_CREDENTIALS_FILE
  const profile = readVariable(environment, 'AWS_PROFILE') || 'default'
  const read = async () => keysOf(await readProfile(path, profile), path, profile)
  try {
    const found = await read()
    return 'program' in found
      ? new RefreshingCredentialSource(() => runProgram(found.program), clock)
      : new RefreshingCredentialSource(async () => {
          const keys = await read()
          if ('program' in keys) throw new Error(`${path} now names a program; restart the broker to use it`)
          return { ...keys, endMs: clock.nowMs() + checkMs }
        }, clock)
  } catch (error) {
    throw new TidelogError('CONFIG', `the store's credentials: ${(error as Error).message}`, error)
  }
}

async function readProfile(path: string, profile: string): Promise<ReadonlyMap<string, string>> {
  const found = parseProfiles(await readSecretFile(path, 'AWS_SHARED_CREDENTIALS_FILE')).get(profile)
  if (found === undefined) throw new Error(`${path} has no profile [${profile}]`)
  return found
}

/** Parses sections of `name = value` lines. Other lines are ignored, as Amazon's tools do. */
export function parseProfiles(text: string): ReadonlyMap<string, ReadonlyMap<string, string>> {
  const profiles = new Map<string, Map<string, string>>()
  let current: Map<string, string> | undefined
  for (const line of text.split(/\r?\n/)) {
    const section = /^\s*\[\s*(?:profile\s+)?([^\]]+?)\s*\]/.exec(line)?.[1]
    const [, name, value] = /^([A-Za-z_]+)\s*=\s*(.*?)\s*$/.exec(line) ?? []
    if (section !== undefined) {
      current = profiles.get(section) ?? new Map()
      profiles.set(section, current)
    } else if (name !== undefined) current?.set(name.toLowerCase(), value ?? '')
  }
  return profiles
}

function keysOf(
  profile: ReadonlyMap<string, string>,
  path: string,
  name: string,
): Credentials | { readonly program: string } {
  const program = profile.get('credential_process')
  const accessKeyId = profile.get('aws_access_key_id') ?? ''
  const secretAccessKey = profile.get('aws_secret_access_key') ?? ''
  if (accessKeyId !== '' && secretAccessKey !== '')
    return { accessKeyId, secretAccessKey, sessionToken: profile.get('aws_session_token') || null }
  if (program) return { program }
  throw new Error(`[${name}] in ${path} has neither aws_access_key_id and aws_secret_access_key nor credential_process`)
}

/**
 * Runs `credential_process`. Its output never appears in an error. The variables that name the credentials file and
 * profile are removed from its environment, because the AWS CLI would find `credential_process` there and run it again.
 */
async function runProgram(command: string): Promise<LoadedCredentials> {
  const printed = await new Promise<string>((resolve, reject) => {
    const env = { ...process.env, AWS_SHARED_CREDENTIALS_FILE: undefined, AWS_PROFILE: undefined }
    const limits = { timeout: programMsMax, maxBuffer: programBytesMax, windowsHide: true }
    exec(command, { ...limits, env }, (error, stdout) => {
      if (error === null) resolve(stdout)
      else reject(new Error(`credential_process ${error.killed ? 'took too long' : `ended with ${error.code}`}`))
    })
  })
  const fields = fieldsOf(printed)
  const credentials = fields['Version'] === 1 ? credentialsInJson(fields, 'SessionToken') : null
  if (credentials === null) throw new Error('credential_process did not print credentials (JSON with Version 1)')
  return credentials
}
