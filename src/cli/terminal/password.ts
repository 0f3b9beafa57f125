/**
 * Reads a password from a file, from standard input, or from a prompt without echo. Never from a flag, because other
 * users of the machine can see command lines. No message quotes the path, which may be the password by mistake.
 */
import { readFile } from 'node:fs/promises'
import { createInterface } from 'node:readline/promises'
import { Writable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { exitCodes } from '../../base/errors.ts'
import { decodeText, readFailureOf, splitLines, unreadable } from '../../base/text-file.ts'
import { CliError } from './failure.ts'

export async function readPassword(user: string, file: string | undefined): Promise<string> {
  const password = file === undefined ? await askFor(user) : await firstLineOf('its file', readFile(file))
  if (password === '') throw new CliError(exitCodes.usage, `the password of ${user} is empty`)
  if (password.includes(unreadable))
    throw new CliError(exitCodes.usage, `the password of ${user} is not saved as UTF-8 or UTF-16`)
  return password
}

async function firstLineOf(place: string, reading: Promise<Buffer>): Promise<string> {
  try {
    return splitLines(decodeText(await reading))[0] ?? ''
  } catch (error) {
    throw new CliError(exitCodes.notFound, `the password cannot be read from ${place} (${readFailureOf(error)})`)
  }
}

async function askFor(user: string): Promise<string> {
  const { stdin, stderr } = process
  if (!stdin.isTTY) return firstLineOf('standard input', buffer(stdin))
  stderr.write(`password of ${user}: `)
  const nowhere = new Writable({ write: (_chunk, _encoding, done) => done() })
  const lines = createInterface({ input: stdin, output: nowhere, terminal: true })
  try {
    return await lines.question('')
  } finally {
    lines.close()
    stderr.write('\n')
  }
}
