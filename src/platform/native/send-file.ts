/**
 * Loads the add-on `send-file.c`, which sends bytes of files to sockets without copying them into this process. Node
 * has no API for that.
 */
import { readFile } from 'node:fs/promises'
import type { SendFile } from '../disk/sendfile-leases.ts'
import { type LoadOptions, loadAddOn } from './add-on.ts'

/** Returns null if the add-on is unavailable. */
export async function loadSendFile(options: LoadOptions): Promise<SendFile | null> {
  const loaded = await loadAddOn<{ send: SendFile }>({ name: 'send-file', trial }, options)
  return loaded?.exports.send ?? null
}

/**
 * The self-test sends a prefix and a range of the C source file to the child process's standard output, which is a
 * socket.
 */
async function trial(source: string) {
  const [head, position, length] = ['head ', 3, 4_000]
  const program = `
    const file = require('node:fs').openSync(${JSON.stringify(source)})
    addOn.send(1, Buffer.from(${JSON.stringify(head)}), file, ${position}, ${length})`
  const stretch = (await readFile(source)).subarray(position, position + length)
  return { program, prints: Buffer.concat([Buffer.from(head), stretch]) }
}
