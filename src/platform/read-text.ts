/** Reads a text file that may have been written by hand or saved by an editor. */
import { readFile } from 'node:fs/promises'
import { decodeText } from '../base/text-file.ts'

export async function readText(path: string | URL): Promise<string> {
  return decodeText(await readFile(path))
}
