/**
 * Reads the initial super user (`--first-user-file`, or the environment). With that user, a node requires
 * authentication from its first start. Errors quote neither the text nor the path, which may be that text by mistake.
 */
import { decodeText, readFailureOf, unreadable } from '../../base/text-file.ts'
import type { GivenSetting } from './given-setting.ts'

export interface FirstUser {
  readonly name: string
  readonly password: string
}

export function readFirstUser(
  inEnvironment: GivenSetting | undefined,
  inFile: GivenSetting | undefined,
  readFile: (path: string) => Uint8Array,
  errors: string[],
  who = 'the first user',
): FirstUser | null {
  const given = inEnvironment ?? inFile
  if (given === undefined) return null
  try {
    const text = inEnvironment?.text ?? decodeText(readFile(given.text))
    const [, name, password] = /^([^:\s]+):(.+)$/.exec(text.trim()) ?? []
    if (text.includes(unreadable)) errors.push(`${given.place}: ${who} is not saved as UTF-8 or UTF-16.`)
    else if (name !== undefined && password !== undefined) return { name, password }
    else errors.push(`${given.place}: ${who} is written NAME:PASSWORD, on one line.`)
  } catch (error) {
    errors.push(`${given.place}: the file of ${who} cannot be read (${readFailureOf(error)}).`)
  }
  return null
}
